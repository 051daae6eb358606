fs_test = executable('fs_test',
  'before_test.c', 'control_test.c', 'draft_test.c', 'fake_kv.c', 'given_test.c', 'handover_test.c', 'kept_test.c', 'lag_test.c', 'lease_test.c', 'linger_test.c', 'lock_table_test.c', 'lock_test.c', 'lookup_test.c',
  'names_test.c', 'overtake_test.c', 'pace_test.c', 'park_test.c', 'past_test.c', 'path_test.c', 'process_test.c', 'publish_test.c', 'rig.c', 'saves_test.c', 'txn_test.c', 'usermap_test.c', 'users_test.c', 'xattr_test.c',
  include_directories: root, dependencies: [fs_dep, test_dep])
test('fs', fs_test, protocol: 'tap', env: tap, suite: 'fast')

fs_mount_test = executable('fs_mount_test',
  'control_mount_test.c', 'fake_kv.c', 'inotify_test.c', 'live.c',
  'mount_test.c', 'watcher.c',
  include_directories: root, dependencies: [fs_dep, test_dep])
test('fs_mount', fs_mount_test, protocol: 'tap', env: tap, suite: 'real',
  timeout: 300, is_parallel: false)

fs_million_test = executable('fs_million_test', 'fake_kv.c', 'million_test.c',
  'rig.c', include_directories: root, dependencies: [fs_dep, test_dep])
# Memory that is filled as soon as it is there would count as used.
test('fs_million', fs_million_test, protocol: 'tap', suite: 'slow', timeout: 300,
  env: {'CMOCKA_MESSAGE_OUTPUT': 'TAP', 'MALLOC_PERTURB_': '0'})
