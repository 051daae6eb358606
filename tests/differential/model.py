"""What an episode knows about its files and descriptors. It looks at the local directory only."""

import os
import stat


class Inode:
    def __init__(self, mode):
        self.type = stat.S_IFMT(mode)
        self.is_directory = stat.S_ISDIR(mode)
        self.path = None        # None when it is removed
        self.parent = None
        self.implicit = False   # a directory without a marker key
        self.numbers = {}       # mount -> st_ino
        self.last_stat = None   # (local, mount) of the last comparison
        self.may_keep_mtime = False  # since then, a file in it was removed before it was published
        self.may_move_ctime = False  # since then, an extended attribute was set to the value that it had
        self.last_change = ""   # the last operation that concerned it since then


class Descriptor:
    def __init__(self, slot, mount, inode, how):
        self.slot, self.mount, self.inode = slot, mount, inode
        self.path_only = bool(how & os.O_PATH)
        self.readable = how & os.O_ACCMODE != os.O_WRONLY and not self.path_only
        self.writable = how & os.O_ACCMODE != os.O_RDONLY and not self.path_only
        self.new = False        # it created the file, and has not published it
        self.dirty = False      # it has changes that may be unpublished
        self.edited = False     # the data was changed through it since the last fsync
        self.changed = False    # it created the file or wrote to it, so all mounts must report its close
        self.wrote = False      # it changed the data under the file's present name
        self.stale = False      # the data was changed through another mount
        self.behind = False     # the attributes or the name were changed through another mount
        self.early_name = None  # (parent, name) at the open, if events of earlier changes may have been queued then
        self.detached = False   # the file is removed, and other mounts have another version of it


class Model:
    def __init__(self, side):
        self.side = side
        self.inodes = {}        # local st_ino -> Inode
        self.paths = {}         # path -> Inode
        self.descriptors = {}   # slot -> Descriptor
        self.scan()

    def scan(self):
        """Follows each change of names, before the local filesystem can reuse an inode number."""
        before, self.paths = self.inodes, {}
        held = {d.inode for d in self.descriptors.values()}
        self.inodes = {number: inode for number, inode in before.items() if inode in held}
        for inode in before.values():
            inode.path = None

        def visit(path, number, parent):
            inode = self.inodes[number] = before.get(number) or Inode(os.lstat(f"{self.side.root}/{path}").st_mode)
            inode.path, inode.parent, self.paths[path] = path, parent, inode
            if inode.is_directory:
                for name, child in sorted((e.name, e.inode()) for e in os.scandir(f"{self.side.root}/{path}")):
                    visit(f"{path}/{name}" if parent else name, child, inode)

        visit(".", os.lstat(self.side.root).st_ino, None)
        for d in self.descriptors.values():
            if d.inode.path is None and (d.stale or any(o.mount != d.mount for o in self.opened(d.inode))):
                d.detached = True

    def find(self, target, follow=True):
        if target in self.descriptors:
            return self.descriptors[target].inode
        fd, path = self.side.at(target)
        try:
            return self.inodes[os.stat(path, dir_fd=fd, follow_symlinks=follow).st_ino]
        except OSError:
            return None

    def size(self, inode):
        return os.lstat(f"{self.side.root}/{inode.path}").st_size if inode and inode.path else 0

    def opened(self, inode):
        return [d for d in self.descriptors.values() if d.inode is inode]

    def children(self, inode):
        return [child for child in self.paths.values() if child.parent is inode]
