# The differential test against itself: it needs no keelfs.
test('differential self-check', python3, args: [files('selfcheck_test.py')],
  env: {'PYTHONDONTWRITEBYTECODE': '1'}, protocol: 'tap', suite: ['slow', 'soak'], timeout: 600)

differential = files('differential.py')
test('real differential', python3, args: [differential, '--tap', '--calls', '3000'],
  env: real_env, depends: real_needs, protocol: 'tap', suite: 'real', timeout: 900, priority: 300)

test('real differential cached', python3, args: [differential, '--tap', '--calls', '800', '--kernel-cache'],
  env: real_env, depends: real_needs, protocol: 'tap', suite: 'real', timeout: 600, priority: 200)

test('real differential processes', python3, args: [differential, '--tap', '--calls', '2000', '--processes'],
  env: real_env, depends: real_needs, protocol: 'tap', suite: 'real', timeout: 600, priority: 200)

# With keys=plain, a directory's times miss changes of local names.
plain_keys = ['--plain-keys', '--aspects', 'results,attributes,events']
test('real differential plain keys', python3, args: [differential, '--tap', '--calls', '1500', plain_keys],
  env: real_env, depends: real_needs, protocol: 'tap', suite: 'real', timeout: 600, priority: 200)

# The soak passes a fresh seed.
foreach name, more : {
  'long': ['--calls', '30000'],
  'with several processes': ['--calls', '30000', '--processes'],
  'delayed': ['--calls', '3000', '--delay-ms', '5'],
  'with the kernel cache': ['--calls', '20000', '--kernel-cache'],
  'with plain keys': ['--calls', '20000', plain_keys],
  'with read leases': ['--calls', '5000', '--delay-ms', '5', '--read-leases'],
}
  test('real differential ' + name, python3, args: [differential, '--tap', more],
    env: real_env, depends: real_needs, protocol: 'tap', suite: ['real', 'soak'], timeout: 1800)
endforeach

test('real differential regressions', python3,
  args: [differential, '--tap', '--delay-ms', '2', '--replay', files('regressions.txt')],
  env: real_env, depends: real_needs, protocol: 'tap', suite: 'real', timeout: 300)

test('real differential regressions of processes', python3,
  args: [differential, '--tap', '--processes', '--replay', files('shared_regressions.txt')],
  env: real_env, depends: real_needs, protocol: 'tap', suite: 'real', timeout: 120)
