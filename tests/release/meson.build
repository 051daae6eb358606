test('release gate', python, args: files('gate_test.py'), protocol: 'tap', suite: 'tree')
