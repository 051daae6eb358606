store_lib = static_library('store',
  'alarms.c', 'apply.c', 'arena.c', 'auth_apply.c', 'auth_check.c', 'auth_state.c', 'change.c', 'check.c', 'claims.c', 'command.c', 'compacted.c',
  'compare.c', 'comparison.c', 'cost.c', 'counted.c', 'deliver.c', 'events.c', 'expect.c', 'export.c', 'flush.c', 'groups.c', 'hash.c', 'import.c',
  'backup.c', 'defragment.c', 'difference.c', 'kept.c', 'hash_kv.c', 'hashes.c', 'shadow.c',
  'import_rows.c', 'incoming.c', 'items.c', 'lease.c', 'lease_scan.c',
  'lmdb_env.c', 'lmdb_make.c', 'memtable.c', 'merge.c', 'meta_check.c', 'moment.c', 'move.c', 'open.c', 'pieces.c', 'splice.c', 'staged.c', 'steps.c', 'range.c',
  'record.c', 'records.c', 'sort.c', 'state.c', 'stats.c', 'stream.c', 'sweep.c', 'tree.c', 'tree_long.c',
  'tree_write.c', 'txn.c', 'view.c', 'watch.c',
  'glance.c', 'load.c', 'older.c', 'pace.c', 'ready.c', 'scan.c',
  include_directories: root, dependencies: [base_dep, kv_dep, lmdb])
store_dep = declare_dependency(link_with: store_lib, include_directories: root,
  dependencies: [base_dep, kv_dep, lmdb])
