"""The internal sizes that each workload crosses, such as those of chunks, pages, frames and batches."""

KIB, MIB = 1 << 10, 1 << 20

# CI runs these.
MAIN = {
    "values": [2 * KIB, 64 * KIB, 256 * KIB],
    "requests": [64 * KIB, 1536 * KIB],
    "syncs": [132 * KIB],
    "xattrs": [64 * KIB],
    "names": [255, 4095],
    "keys": [480],
    "entries": [1024],
    "operations": [128],
    "descriptors": [32],
    "watches": [8],
}

# The soak runs these.
ALL = {
    "values": [64, 96, 256, 1 * KIB, 2 * KIB, 4 * KIB, 8 * KIB, 16 * KIB, 65472, 64 * KIB, 131008, 128 * KIB, 132 * KIB,
               256 * KIB, 512 * KIB, 1 * MIB, 1536 * KIB, 2 * MIB, 4 * MIB, 5 * MIB, 8 * MIB],
    "requests": [476, 4 * KIB, 8 * KIB, 16 * KIB, 32 * KIB, 64 * KIB, 131008, 128 * KIB, 256 * KIB, 512 * KIB, 1 * MIB,
                 1536 * KIB],
    "syncs": [2 * KIB, 64 * KIB, 132 * KIB],
    "largest": [4 * MIB, 8 * MIB, 16 * MIB, 64 * MIB],
    "xattrs": [16 * KIB, 64 * KIB],
    "names": [255, 4095],
    "keys": [16, 128, 255, 480, 3000, 4096, 65536],
    "depth": [512],
    "entries": [8, 16, 256, 512, 1024, 2048, 4096, 8192, 16384, 65536],
    "versions": [64, 256, 512],
    "operations": [128],
    "exchanges": [96],
    "descriptors": [16, 32, 64],
    "renames": [60],
    "reverts": [64],
    "processes": [8, 64],
    "leases": [4096],
    "watches": [8, 32, 1024],
}


def around(values):
    return sorted({n for value in values for n in (value - 1, value, value + 1, 2 * value)})
