base_lib = static_library('base',
  'buf.c', 'codec.c', 'crc32c.c', 'sha1.c', 'sha256.c', 'sha256_x86.c', 'disk.c', 'fault.c', 'heap.c', 'hmap.c', 'json.c',
  'fiber.c', 'log.c', 'must.c', 'omap.c', 'prng.c', 'status.c',
  include_directories: root)
base_dep = declare_dependency(link_with: base_lib, include_directories: root)
