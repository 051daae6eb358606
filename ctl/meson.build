math = meson.get_compiler('c').find_library('m')
# cmd/ links it into the binary: the objects here call some of cmd's.
ctl_lib = static_library('ctl',
  'args.c', 'check.c', 'completion.c', 'contest.c', 'downgrade.c', 'endpoint.c', 'help.c',
  'history.c', 'keys.c', 'lease.c', 'main.c', 'make_mirror.c', 'member.c',
  'mount.c', 'mount_helper.c', 'page.c', 'password.c', 'prefixes.c', 'print.c', 'revert.c', 'rounds.c', 'screen.c', 'secure.c', 'session.c', 'snapshot.c', 'table.c', 'top.c', 'txn.c',
  'users.c', 'waiting.c', 'watch.c',
  c_args: '-Wno-cast-qual', # in protobuf-c's macros
  include_directories: root,
  dependencies: [client_dep, fs_dep, net_dep, proto_dep, math])
