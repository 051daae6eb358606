# Real processes under faults, judged by revisions; ./dev torture runs longer.
torture_python = find_program('/usr/bin/python3', 'python3')
torture_env = environment({
  'KEELFS': meson.project_build_root() / 'cmd' / 'keelfs',
  'PYTHONDONTWRITEBYTECODE': '1',
})

test('torture judge', torture_python, args: [files('judge_test.py')],
  env: torture_env, protocol: 'tap', suite: 'slow')
test('torture', torture_python,
  args: [files('torture.py'), '--tap', '--seconds', '40'], env: torture_env,
  depends: keelfs_exe, protocol: 'tap', suite: ['real', 'soak'], timeout: 240,
  is_parallel: false)
