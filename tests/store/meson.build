store_test_common = ['flips.c', 'model.c', 'model_run.c', 'rig.c']
test_store = executable('store_test', 'alarm_test.c', 'auth_test.c', 'command_test.c', 'compact_test.c', 'damage_test.c',
  'flips_fast.c', 'memory_test.c', 'defragment_test.c', 'difference_test.c', 'hashes_test.c', 'kv_test.c', 'lease_test.c', 'memtable_test.c', 'model_fast.c', 'move_test.c', 'open_test.c', 'pieces_test.c',
  'range_test.c', 'size_test.c', 'txn_test.c', 'unflushed_test.c', 'watch_test.c',
  store_test_common, link_args: '-Wl,--wrap=sync_file_range',
  dependencies: [store_dep, test_dep, threads])
test('store', test_store, protocol: 'tap', env: tap, suite: 'fast')
test_store_slow = executable('store_slow', 'crash_slow.c', 'etcd_slow.c', 'flips_slow.c', 'model_slow.c',
  store_test_common, dependencies: [store_dep, test_dep])
test('store crash', test_store_slow, args: ['-f', 'crash.*'], protocol: 'tap',
  env: tap, suite: 'slow', timeout: 300)
test('store etcd', test_store_slow, args: ['-f', 'etcd.*'], protocol: 'tap',
  env: tap, suite: ['real', 'soak'], timeout: 300)
foreach group : ['damage', 'model']
  test('store slow ' + group, test_store_slow, args: ['-f', group + '.*'],
    protocol: 'tap', env: tap, suite: ['slow', 'soak'], timeout: 900)
endforeach
test_transfer = executable('transfer_test', 'transfer_test.c', 'transfer_hostile.c',
  'transfer_rig.c', 'rig.c', dependencies: [store_dep, test_dep])
test('store transfer', test_transfer, protocol: 'tap', env: tap, suite: 'fast')
test_transfer_slow = executable('transfer_slow', 'transfer_crash.c', 'transfer_large.c',
  'transfer_rig.c', 'rig.c', dependencies: [store_dep, test_dep, threads])
test('store transfer slow', test_transfer_slow, protocol: 'tap', env: tap,
  suite: ['slow', 'soak'], timeout: 600)
