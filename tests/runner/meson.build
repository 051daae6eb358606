foreach name : ['report', 'run']
  test('runner ' + name, python, args: files(name + '_test.py'), protocol: 'tap',
    env: {'PYTHONDONTWRITEBYTECODE': '1'}, suite: 'tree')
endforeach
