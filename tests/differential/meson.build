# The differential test against itself: it needs no keelfs.
test('differential self-check', python3, args: [files('selfcheck_test.py')],
  env: {'PYTHONDONTWRITEBYTECODE': '1'}, protocol: 'tap', suite: 'slow', timeout: 600)
