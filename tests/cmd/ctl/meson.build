# Against servers of Debian's own python, which has its gRPC.
foreach name, seconds : {'answers': 200, 'progress': 200, 'top': 200}
  test('ctl ' + name, find_program('/usr/bin/python3', 'python3'),
    args: files(name + '_test.py'), env: cmd_env, depends: keelfs_exe,
    protocol: 'tap', suite: 'real', timeout: seconds)
endforeach
