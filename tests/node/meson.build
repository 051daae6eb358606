node_test = executable('node_test', 'lazy_test.c', 'three_test.c',
  'alarm_test.c', 'auth_test.c', 'catch_up_test.c', 'compact_test.c', 'compactor_test.c', 'data_dir_test.c', 'forward_test.c', 'identity_test.c', 'judge_test.c', 'large_test.c', 'lease_test.c', 'membership_test.c', 'memory_test.c', 'read_lease_test.c',
  'replica_test.c', 'rig.c', 'steps_test.c', 'taken_test.c', 'verdict_test.c', dependencies: [node_dep, test_dep])
test('node', node_test, protocol: 'tap', env: tap, suite: 'fast')
node_slow = executable('node_slow', 'host.c', 'hostile_peer_test.c', 'restore_test.c', 'snapshot_test.c', 'upkeep_test.c', dependencies: [node_dep, test_dep])
test('node slow', node_slow, protocol: 'tap', env: tap, suite: 'slow', timeout: 300)
