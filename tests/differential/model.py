"""What an episode knows about its files and descriptors. It looks at the local directory only."""

import os
import stat


class Inode:
    def __init__(self, mode):
        self.type = stat.S_IFMT(mode)
        self.is_directory = stat.S_ISDIR(mode)
        self.names = {}         # path -> parent, for each hard link
        self.path = None        # one of those paths; None when it is removed or unnamed
        self.parent = None      # the parent of that path
        self.linked = False     # link() has given it a name
        self.mapper = None      # the mount that has written through a mapping, while it has the file open with O_RDWR
        self.implicit = False   # a directory without a marker key
        self.numbers = {}       # mount -> st_ino
        self.last_stat = None   # (local, mount) of the last comparison
        self.may_keep_mtime = False  # since then, a file in it was removed before it was published
        self.may_move_ctime = False  # since then, an extended attribute was set to the value that it had
        self.last_change = ""   # the last operation that concerned it since then

    def entries(self):
        return {(parent, os.path.basename(path)) for path, parent in self.names.items()}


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
        self.entry = None       # the result of Model.entry_of()
        self.shared = False     # its mount has also changed the data in another way
        self.detached = False   # the file is removed, and other mounts have another version of it


class Model:
    def __init__(self, side):
        self.side = side
        self.real_root = os.path.realpath(side.root)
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
            inode.path, inode.names = None, {}

        def visit(path, number, parent):
            known = before.get(number) or self.inodes.get(number)
            inode = self.inodes[number] = known or Inode(os.lstat(f"{self.side.root}/{path}").st_mode)
            inode.names[path] = parent
            inode.path, inode.parent, self.paths[path] = path, parent, inode
            if inode.is_directory:
                for name, child in sorted((e.name, e.inode()) for e in os.scandir(f"{self.side.root}/{path}")):
                    visit(f"{path}/{name}" if parent else name, child, inode)

        visit(".", os.lstat(self.side.root).st_ino, None)
        for d in self.descriptors.values():
            if d.inode.path is None and (d.stale or any(o.mount != d.mount for o in self.opened(d.inode))):
                d.detached = True

    def add_unnamed(self, slot):
        found = os.fstat(self.side.fds[slot])
        inode = self.inodes[found.st_ino] = Inode(found.st_mode)
        return inode

    def entry_of(self, d):
        """Returns the (parent, name) through which the descriptor was opened, or None if that name is removed."""
        path = os.readlink(f"/proc/self/fd/{self.side.fds[d.slot]}")[len(self.real_root) + 1:]
        return (d.inode.names[path], os.path.basename(path)) if path in d.inode.names else None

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
        """Returns the names in a directory."""
        return [os.path.basename(path) for path, child in self.paths.items() if child.names[path] is inode]
