fs_lib = static_library('fs',
  'answers.c', 'attr.c', 'before.c', 'behind.c', 'call.c', 'carry.c', 'close.c', 'continued.c', 'control.c', 'control_ops.c', 'control_text.c', 'directory.c', 'draft.c', 'exchange.c', 'feed.c', 'figures.c', 'filter.c', 'follow.c',
  'getattr.c', 'guard.c', 'handle.c', 'handover.c', 'helper.c', 'helpers.c', 'description.c', 'inode.c', 'intent.c', 'kept.c', 'io.c', 'lease.c', 'lease_dir.c',
  'lease_files.c', 'lease_nodes.c', 'lease_text.c', 'listing.c', 'lock.c', 'lock_circle.c', 'lock_kill.c', 'lock_record.c', 'lock_session.c', 'lock_table.c', 'lock_token.c', 'lock_turn.c', 'locked.c', 'link.c', 'lookup.c',
  'log_file.c', 'log_text.c', 'misc.c', 'mount.c', 'open.c', 'ops.c', 'opened.c', 'options.c', 'pace.c', 'past.c', 'past_files.c', 'past_listing.c', 'past_nodes.c', 'past_xattrs.c', 'path.c', 'permissions.c', 'process.c', 'publish.c',
  'readdir.c', 'record.c', 'rename.c', 'replay.c', 'router.c', 'session.c', 'setattr.c', 'syscall.c', 'system.c', 'target.c', 'txn_file.c',
  'unlink.c', 'usermap.c', 'users.c', 'walk.c', 'watchers.c', 'writing.c', 'linger.c', 'holders.c', 'xattr.c', 'xattrs.c', 'given_xattr.c',
  include_directories: root, dependencies: [base_dep, kv_dep, fuse, threads])
fs_dep = declare_dependency(link_with: fs_lib, include_directories: root,
  dependencies: [base_dep, kv_dep, fuse, threads])
