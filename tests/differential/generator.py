"""Random calls. They depend on the seed and on the local directory only."""

import itertools
import os
import stat

from operations import OPERATIONS
from sequence import API, MOUNTS, TEMPORARY_NAMES, call

NAMES = "abc"
USERS = (1000, 1001)
BY_NAME = {"save": 12, "cat": 6, "touch": 2, "open": 10, "truncate": 2, "rename": 12, "mkdir": 7, "rmdir": 3, "unlink": 4,
           "symlink": 1.5, "mknod": 1, "readlink": 1, "stat": 4, "lstat": 6, "access": 1, "readdir": 5, "chmod": 2, "chown": 1.5,
           "utimens": 2, "setxattr": 2, "getxattr": 1, "listxattr": 1, "removexattr": 1, "put": 4, "delete": 1.5, "watch": 3,
           "link": 3, "tmpfile": 1.5}
BY_DESCRIPTOR = {"close": 6, "read": 4, "pread": 5, "write": 8, "pwrite": 4, "lseek": 2, "truncate": 2, "fallocate": 2,
                 "fsync": 1, "fdatasync": 0.5, "stat": 6, "chmod": 1, "chown": 0.5, "utimens": 1, "setxattr": 0.5,
                 "getxattr": 0.5, "listxattr": 0.5, "removexattr": 0.3, "readdir": 1, "copy_file_range": 2, "sendfile": 1,
                 "mmap": 2, "flock": 1, "ofd_lock": 1, "ofd_test": 0.7, "posix_lock": 0.5, "close_copy": 2, "mwrite": 3,
                 "link": 0.7}
CREATING = {"save": 0.5, "touch": 0.4, "open": 0.3, "mkdir": 0.85, "symlink": 0.85, "mknod": 0.85, "put": 0.5}
BURST = {"rename": 6, "save": 3, "unlink": 3, "mkdir": 2, "rmdir": 2, "chmod": 2, "open": 1, "link": 1}
FOR_FILES = {"save", "cat", "touch", "truncate", "unlink", "put", "delete", "link"}
FOR_DIRECTORIES = {"rmdir", "readdir", "tmpfile"}


class Generator:
    """Each episode has a style, so that rare combinations are common in some."""

    def __init__(self, rng, model, length, plain_keys=False):
        self.rng, self.model, self.length = rng, model, length
        # With keys=plain, directories and temporary files exist on one mount only, so an episode uses one mount.
        self.mounts = (rng.choice(MOUNTS),) if plain_keys else MOUNTS
        self.names = (*NAMES[:2], *TEMPORARY_NAMES) if plain_keys else NAMES
        self.slots = itertools.count(1)
        self.is_root = os.geteuid() == 0
        self.watched = rng.random() < 0.5
        # With one writer, or a barrier at each change of the writer, events are compared exactly.
        self.writer = rng.choice(self.mounts) if plain_keys or rng.random() < 0.3 else None
        self.paced = self.watched and rng.random() < 0.5
        self.users = self.is_root and rng.random() < 0.15
        self.large = rng.random() < 0.04
        self.by_name = {name: weight * rng.choice((0.2, 1, 1, 3)) for name, weight in BY_NAME.items()}
        # Directories that move in quick succession race with the replays of their moves.
        if rng.random() < 0.1:
            self.by_name.update(mkdir=80, rename=160, lstat=40, readdir=20, rmdir=10)
        elif rng.random() < 0.15:
            self.by_name.update(link=25, unlink=8)
        self.by_descriptor = {**BY_DESCRIPTOR, **({"mmap": 20, "mwrite": 25} if rng.random() < 0.2 else {})}
        if not self.watched:
            del self.by_name["watch"]
        self.races = self.watched and not plain_keys and rng.random() < 0.3
        self.focus = []  # paths that calls prefer
        self.attributes = []  # (target, name) of setxattr calls, for removexattr
        if self.writer:
            del self.by_name["put"], self.by_name["delete"]

    def __iter__(self):
        if self.watched:
            yield from (call(mount, "watch", ".") for mount in self.mounts)
        if self.paced and not self.races and self.rng.random() < 0.5:
            yield call(API, "reads")
        yield from self.racing_calls() if self.races else self.mixed_calls()
        for d in list(self.model.descriptors.values()):
            if self.paced and d.writable:
                yield call(API, "barrier")
            yield call(d.mount, "close", d.slot)
        yield call(API, "barrier")
        yield call(self.rng.choice(self.mounts), "tree")

    def racing_calls(self):
        """One mount watches a whole tree, and uses what another has just changed while the replays are still queued."""
        rng = self.rng
        watcher, other = rng.sample(self.mounts, 2)
        self.users, self.writer = False, None
        for operation in ("mkdir", "mkdir", *rng.choices(("mkdir", "save"), k=5)):
            yield call(other, operation, self.free_path(), *(("777",) if operation == "mkdir" else ("O_CREAT", 9, self.fill())))
        for _ in range(rng.randint(1, 3)):
            start = dict(self.model.paths)
            yield from (call(watcher, "watch", path) for path in sorted(start) if path != "." and rng.random() < 0.85)
            moving = self.pick({i: 1 if i.path == "." else 1 + 3 * len(self.model.children(i)) for i in start.values()})
            if moving.is_directory and rng.random() < 0.3:
                yield call(watcher, "open", f"@{next(self.slots)}", moving.path, "O_RDONLY|O_DIRECTORY", "666")
            for _ in range(rng.randint(1, 5)):
                if moving.path not in (None, ".") and rng.random() < 0.65:
                    yield call(other, "rename", moving.path, self.free_path(moving.path), "0")
                else:
                    yield self.call_by_name(self.pick(BURST), other)
                self.focus = sorted({path for path, _ in start.items() ^ self.model.paths.items()})
            for _ in range(rng.randint(1, 3)):
                yield self.call_by_name(self.pick(BURST), watcher) if rng.random() < 0.5 else self.any_call(watcher)
            self.focus = []
            yield call(API, "barrier")

    def free_path(self, outside=None):
        paths = self.model.paths
        names = [os.path.normpath(f"{path}/{name}") for path, inode in paths.items() for name in self.names
                 if inode.is_directory and not f"{path}/".startswith(f"{outside}/")]
        return self.rng.choice([name for name in names if name not in paths] or names)

    def mixed_calls(self):
        rng, last = self.rng, None
        if self.users:
            last = self.writer or "leader"
            yield call(last, "chmod", ".", rng.choice(("777", "1777", "2777")))
        for _ in range(self.length):
            c = self.next_call(last if self.paced and rng.random() < 0.7 else None)
            changes = self.is_change(c)
            if changes and self.paced and c.mount != last:
                yield call(API, "barrier")
            if changes:
                last = c.mount
            # Stats around a call show which times it moved. They also refresh caches, so most calls have none.
            witness = rng.choice(list(self.model.paths.values())) if changes and rng.random() < 0.15 else None
            if witness:
                yield call(rng.choice(self.mounts), "lstat", witness.path)
            yield c
            if c.operation == "open" and changes and rng.random() < 0.2:
                yield call(c.mount, "close_copy", c.arguments[0])
            if witness and witness.path:
                yield call(rng.choice(self.mounts), "lstat", witness.path)

    def is_change(self, c):
        if c.operation == "open":
            return any(flag in c.arguments[2] for flag in ("WR", "CREAT", "TRUNC"))
        if c.operation == "close":
            return self.model.descriptors[c.arguments[0]].writable
        return c.mount == API or c.operation in OPERATIONS and bool(OPERATIONS[c.operation].effect)

    def pick(self, weights):
        return self.rng.choices(list(weights), list(weights.values()))[0]

    def next_call(self, preferred):
        while True:
            c = self.any_call(preferred if preferred in self.mounts else self.rng.choice(self.mounts))
            if not self.writer or c.mount == self.writer or not self.is_change(c):
                return c

    def any_call(self, mount):
        rng, held = self.rng, list(self.model.descriptors.values())
        if held and rng.random() < 0.15 + 0.09 * len(held):
            d, operation = rng.choice(held), self.pick(self.by_descriptor)
            if not d.inode.parent and not d.inode.is_directory and rng.random() < 0.2:  # an unnamed file
                operation = "link"
            return call(d.mount, operation, d.slot, *self.arguments(operation, d.mount))
        return self.call_by_name(self.pick(self.by_name), mount)

    def call_by_name(self, operation, mount):
        rng = self.rng
        if operation in ("put", "delete", "watch"):
            path = self.path(operation) + (f"/{rng.choice(self.names)}" if operation == "put" and rng.random() < 0.25 else "")
            more = (min(self.size(), 1_200_000), self.fill()) if operation == "put" else ()
            return call(mount if operation == "watch" else API, operation, os.path.normpath(path), *more)
        slot = [f"@{next(self.slots)}"] if operation in ("open", "tmpfile") else []
        arguments = (self.target(operation, mount), *self.arguments(operation, mount))
        if operation == "setxattr" and not arguments[0].startswith("@"):  # a descriptor belongs to one mount
            self.attributes.append(arguments[:2])
        elif operation == "removexattr" and self.attributes:  # a random file hardly ever has the attribute
            arguments = self.attributes.pop()
        operation = "open" if operation == "tmpfile" else operation
        return call(mount, operation, *slot, *arguments, user=rng.choice((0, *USERS)) if self.users else 0)

    def path(self, operation):
        rng, paths = self.rng, self.model.paths
        if self.focus and rng.random() < 0.8:
            paths = {path: paths[path] for path in self.focus if path in paths} or paths
            if rng.random() < 0.2 or not any(i.is_directory and path.count("/") < 2 for path, i in paths.items()):
                return rng.choice(self.focus)
        if rng.random() > CREATING.get(operation, 0.1):
            types = (stat.S_IFREG,) if operation in FOR_FILES else (stat.S_IFDIR,) if operation in FOR_DIRECTORIES else ()
            fitting = [path for path, inode in paths.items() if (not types or inode.type in types or rng.random() < 0.15) and (
                path != "." or operation in ("readdir", "lstat", "tmpfile"))]
            if fitting:
                return rng.choice(fitting)
        parent = rng.choice([path for path, inode in paths.items()
                             if inode.is_directory and path.count("/") < 2 or rng.random() < 0.1])
        return os.path.normpath(f"{parent}/{rng.choice(self.names)}")

    def target(self, operation, mount):
        rng, chance = self.rng, self.rng.random()
        directories = [d for d in self.model.descriptors.values() if d.mount == mount and d.inode.is_directory]
        if directories and chance < 0.5:
            return f"{rng.choice(directories).slot}/{rng.choice(self.names)}"
        path = self.path(operation)
        if chance > 0.96 and path != ".":
            return path + rng.choice(("/", f"/../{rng.choice(self.names)}", f"/{rng.choice(self.names)}"))
        return path

    def size(self):
        if self.large and self.rng.random() < 0.3:
            return self.rng.randrange(self.rng.choice((1_300_000, 4_000_000)))
        return self.pick({0: 2, 1: 2, self.rng.randrange(100): 20, 4096: 1, self.rng.randrange(10_000): 3,
                          self.rng.randrange(300_000): 0.3})

    def fill(self):
        return self.rng.randrange(1000)

    def open_flags(self, mount):
        rng = self.rng
        if rng.random() < 0.2:
            return rng.choice(("O_RDONLY|O_DIRECTORY",) * 3 + ("O_PATH|O_DIRECTORY",))
        extra = {"O_CREAT": 0.5, "O_EXCL": 0.12, "O_TRUNC": 0.2, "O_APPEND": 0.2, "O_NOFOLLOW": 0.05, "O_SYNC": 0.02,
                 "O_DSYNC": 0.02, "O_NONBLOCK": 0.05, "O_NOATIME": 0.03}
        if self.writer not in (None, mount):
            return "O_RDONLY"
        return "|".join([rng.choice(("O_RDONLY", "O_WRONLY", "O_RDWR", "O_RDWR")),
                         *(flag for flag, chance in extra.items() if rng.random() < chance)])

    def arguments(self, operation, mount):
        """Returns the arguments that follow the first target."""
        rng, size, choice = self.rng, self.size, self.rng.choice
        if operation in ("ofd_lock", "ofd_test", "posix_lock"):
            kinds = ("F_RDLCK", "F_WRLCK") + (("F_UNLCK",) if operation == "ofd_lock" else ())
            return choice(kinds), rng.randrange(6), rng.randrange(4)
        xattr, moment = "user." + choice("xy"), rng.randrange(1, 10 ** 6)
        owners = (-1, 0, *USERS) if self.is_root else (-1,)
        modes = ("644", "600", "755", "777", "444", "0", "711", "2775", "1777", "4755") if self.is_root else ("700", "755")
        return {
            "open": lambda: (self.open_flags(mount), choice(("666", "666", "600", "755"))),
            "save": lambda: (choice(("O_CREAT|O_TRUNC",) * 4 + ("O_CREAT|O_APPEND", "O_CREAT|O_EXCL", "O_CREAT", "O_TRUNC")),
                             size(), self.fill()),
            "read": lambda: (size(),),
            "pread": lambda: (choice((size(), 1 << 17)), choice((0, size()))),
            "sendfile": lambda: (size(), choice((0, size()))),
            "write": lambda: (size(), self.fill()),
            "pwrite": lambda: (size(), self.fill(), size()),
            "lseek": lambda: choice(((0, "SEEK_SET"), (size(), "SEEK_SET"), (0, "SEEK_END"), (-1, "SEEK_END"), (0, "SEEK_CUR"))),
            "truncate": lambda: (size(),),
            "fallocate": lambda: (size(), size(), choice(("0", "KEEP_SIZE", "PUNCH_HOLE|KEEP_SIZE", "ZERO_RANGE"))),
            "copy_file_range": lambda: (size(), size(), choice([d.slot for d in self.model.descriptors.values()
                                                                if d.mount == mount]), choice((0, size()))),
            "mmap": lambda: (choice(("MAP_SHARED", "MAP_PRIVATE", "KEPT")),),
            "mwrite": lambda: (1 + size(), self.fill(), size(), choice(("MAP_SHARED", "KEPT"))),
            "link": lambda: (self.target("mknod", mount), choice(("0", "0", "FOLLOW"))),
            "tmpfile": lambda: (choice(("O_RDWR",) * 4 + ("O_WRONLY", "O_RDWR|O_APPEND", "O_RDWR|O_EXCL")) + "|O_TMPFILE",
                                choice(("666", "600"))),
            "rename": lambda: (self.target("save", mount), choice(("0",) * 5 + ("NOREPLACE", "EXCHANGE"))),
            "mkdir": lambda: (choice(("777", "777", "700")),),
            "symlink": lambda: (choice((*self.names, "a/b", "b/c")),),
            "mknod": lambda: (choice(("FIFO", "SOCK", "REG", "CHR" if self.is_root else "REG")),),
            "access": lambda: (rng.randrange(8),),
            "chmod": lambda: (choice(modes),),
            "chown": lambda: (choice(owners), choice(owners)),
            "utimens": lambda: choice(((moment, moment),) * 3 + (("now", "now"), ("omit", moment), (moment, "omit"))),
            "setxattr": lambda: (xattr, rng.randrange(40), self.fill(), choice(("0", "0", "XATTR_CREATE", "XATTR_REPLACE"))),
            "getxattr": lambda: (xattr,),
            "removexattr": lambda: (xattr,),
            "flock": lambda: (choice(("LOCK_SH", "LOCK_EX", "LOCK_UN")),),
        }.get(operation, tuple)()
