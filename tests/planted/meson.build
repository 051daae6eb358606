# Who changes a line in which one is planted hears of it at once.
test('planted texts', find_program('python3'), args: [files('planted.py'), '--texts'],
  env: {'PYTHONDONTWRITEBYTECODE': '1'}, suite: 'tree')
# A sample of the planted bugs, chosen by the seed; ./dev planted runs all.
test('planted bugs', find_program('python3'),
  args: [files('planted.py'), meson.current_build_dir() / 'copy', '--tap',
    '--sample', '10', '--seeds', '200'],
  env: {'PYTHONDONTWRITEBYTECODE': '1'}, protocol: 'tap', suite: ['slow', 'soak'],
  timeout: 600, is_parallel: false)
