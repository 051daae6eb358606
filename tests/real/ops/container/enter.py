"""enter.py SPEC: runs a program in an unpacked image, as a container runtime would, without cgroups.

Start it in a mount namespace of its own.  SPEC is JSON: `root`, the OCI `process`, `binds` (pairs of
source and destination), `shared` (the mounts that keep propagating), `user` and `capabilities` (numbers)."""

import ctypes
import json
import os
import sys

from harness import rig

MS_RDONLY, MS_REMOUNT, MS_BIND, MS_REC, MS_PRIVATE = 1, 32, 4096, 1 << 14, 1 << 18
PR_CAPBSET_READ, PR_CAPBSET_DROP, PR_SET_NO_NEW_PRIVS = 23, 24, 38
libc = ctypes.CDLL(None, use_errno=True)


def check(result, what):
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), what)


def mount(source, target, kind="", flags=0):
    check(libc.mount(source.encode(), target.encode(), kind.encode(), ctypes.c_ulong(flags), None), target)


def main(spec):
    root, process = spec["root"], spec["process"]
    mount("", "/", flags=MS_PRIVATE)
    for point in rig.mounts_below(""):
        if root.startswith(point + "/") or (point in dict(spec["binds"]) and point not in spec["shared"]):
            mount("", point, flags=MS_PRIVATE)
    mount(root, root, flags=MS_BIND)
    mount("", root, flags=MS_BIND | MS_REMOUNT | MS_RDONLY)
    mount("proc", root + "/proc", "proc")
    mount("tmpfs", root + "/dev", "tmpfs")
    for source, destination in spec["binds"]:
        if not os.path.exists(root + destination):
            open(root + destination, "w").close()
        mount(source, root + destination, flags=MS_BIND | MS_REC)
    os.chroot(root)
    os.chdir(process["cwd"])
    for number in range(64):
        if number not in spec["capabilities"] and libc.prctl(PR_CAPBSET_READ, number, 0, 0, 0) == 1:
            check(libc.prctl(PR_CAPBSET_DROP, number, 0, 0, 0), "dropping a capability")
    check(libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), "no new privileges")
    os.setgroups([])
    os.setgid(spec["user"])
    os.setuid(spec["user"])
    rig.die_with_parent()  # a change of user has cleared it
    os.execve(process["args"][0], process["args"], dict(item.split("=", 1) for item in process["env"]))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]))
