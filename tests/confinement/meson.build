# Debian's own python has gRPC. The soak passes a fresh seed, and the test then runs longer, on three members.
test('real confinement', find_program('/usr/bin/python3', 'python3'),
  args: [files('confinement_test.py')], env: real_env, depends: real_needs,
  protocol: 'tap', suite: 'real', timeout: 900, priority: 300)
test('real confinement examples', find_program('/usr/bin/python3', 'python3'),
  args: [files('examples_test.py')], env: real_env, depends: real_needs,
  protocol: 'tap', suite: 'real', timeout: 600, priority: 300) # may build the released commit
test('real confinement tools', find_program('/usr/bin/python3', 'python3'),
  args: [files('tools_test.py')], env: real_env, depends: real_needs,
  protocol: 'tap', suite: 'real', timeout: 900, priority: 300)
test('real confinement shares', find_program('/usr/bin/python3', 'python3'),
  args: [files('shares_test.py')], env: real_env, depends: real_needs,
  protocol: 'tap', suite: 'real', timeout: 1200, priority: 300)
test('real confinement slow clients', find_program('/usr/bin/python3', 'python3'),
  args: [files('slow_clients_test.py')], env: real_env, depends: real_needs,
  is_parallel: false, # the soak's 2,000 watchers would starve other tests
  protocol: 'tap', suite: 'real', timeout: 1800, priority: 300)
test('real confinement mount memory', find_program('/usr/bin/python3', 'python3'),
  args: [files('mount_memory_test.py')], env: real_env, depends: real_needs,
  protocol: 'tap', suite: 'real', timeout: 1800, priority: 300)
