test_bolt = executable('bolt_test', 'bolt_test.c', dependencies: [bolt_dep, test_dep])
test('bolt', test_bolt, protocol: 'tap', env: tap, suite: 'fast')
