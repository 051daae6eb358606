# A mirror over the filesystem's fake keystore.
mirror_test = executable('mirror_test', 'mirror_test.c', '../client/rig.c',
  '../fs/fake_kv.c', virtual_time, dependencies: [client_dep, test_dep])
test('mirror', mirror_test, protocol: 'tap', env: tap, suite: 'fast')
