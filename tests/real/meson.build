# Real processes, real mounts, real disks.  Each file skips with a printed
# reason where /dev/fuse, a tool or the rights are missing, and runs by itself
# too: KEELFS=build/cmd/keelfs tests/real/session_test.py [--list] [NAME...]
python3 = find_program('python3', version: '>=3.9')

real_env = environment({
  'KEELFS': meson.project_build_root() / 'cmd' / 'keelfs',
  'PYTHONDONTWRITEBYTECODE': '1',
})
real_needs = is_variable('keelfs_exe') ? [keelfs_exe] : []

# name: [seconds it may take, arguments]
real_tests = {
  'session': [120, []],
  'mapping': [180, []],
  'reading': [240, []],
  'writing': [240, []],
  'views': [240, []],
  'views on two nodes': [400, ['--nodes']],
  'fresh on two nodes': [240, ['--nodes']],
  'names': [240, []],
  'names on two nodes': [400, ['--nodes']],
  'attributes': [180, []],
  'given': [180, []],
  'handover': [240, []],
  'reload': [400, []],
  'copies': [400, []],
  'tools': [300, []],
  'saves': [300, []],
  'start': [180, []],
  'events': [300, []],
  'replay': [180, []],
  'remote': [500, []],
  'ctl': [900, []],
  'hops': [120, []],
  'loops': [60, []],
  'crash': [240, []],
  'past': [300, []],
  'private': [200, []],
  'power': [400, []],
  'damage': [240, []],
  'fsx': [450, []],
  'hostile': [180, []],
  'maint': [600, []],
  'etcd_files': [400, []],
  'cluster': [300, []],
  'cluster_restart': [300, []],
  'etcdctl': [300, []],
  'large': [400, []],
  'lease': [400, []],
  'read_lease': [400, []],
  'catch_up': [400, []],
  'links': [240, []],
  'lock': [500, []],
  'lock_cluster': [500, []],
  'members': [700, []],
  'operations': [1250, []],
  'space': [500, []],
  'cold': [240, []],
  'stuck': [180, []],
  'ui': [600, []],
  'txn': [240, []],
  'control': [120, []],
  'mounting': [400, []],
  'users': [300, []],
  'mount_users': [120, []],
  'install': [1100, []], # builds the packages first
  'compat': [300, []],
  'container': [400, []],
  'mixed': [1200, []], # builds the released commit first
}

# The tree of another server, through `keelfs mount`; reading_test.py takes long there, and is run by hand.
foreach name, seconds : {'writing': 300, 'names': 300, 'events': 400, 'saves': 400, 'txn': 240}
  foreach store : ['keelfs', 'etcd']
    real_tests += {name + ' on ' + store: [seconds, ['--store', store]]}
  endforeach
endforeach

# In the soak these compare how long things take, and run alone.
alone = ['cluster', 'hostile', 'large']
# Repetitions of other files' tests, which run in the soak only.
soak = ['names on two nodes', 'names on keelfs', 'names on etcd', 'saves on etcd',
  'events on etcd', 'writing on etcd']

foreach name, how : real_tests
  test('real ' + name, python3, args: [files(name.split(' ')[0] + '_test.py'), how[1]],
    env: real_env, depends: real_needs, protocol: 'tap',
    suite: name in soak ? ['real', 'soak'] : 'real',
    timeout: how[0], is_parallel: name not in alone,
    priority: how[0])
endforeach

# Calls through the API: with Debian's own python, which has its gRPC.
test('real crashpoint', find_program('/usr/bin/python3', 'python3'),
  args: [files('crashpoint_test.py'), '--points', '1'], env: real_env,
  depends: real_needs, protocol: 'tap', suite: 'real', timeout: 600, priority: 600)

# With certificates of Debian's own python.
test('real tls', find_program('/usr/bin/python3', 'python3'),
  args: [files('tls_test.py')], env: real_env, depends: real_needs,
  protocol: 'tap', suite: 'real', timeout: 600, priority: 600)

test('guarantees', python3, args: [files('guarantees_test.py'), meson.project_build_root()], env: real_env,
  protocol: 'tap', suite: 'tree')
