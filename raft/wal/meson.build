wal_lib = static_library('wal',
  'append.c', 'directory.c', 'erase.c',
  'files.c', 'open.c', 'record.c', 'replay.c',
  'rewrite.c', 'scan.c', 'sector.c', 'space.c', 'wal.c',
  include_directories: root, dependencies: [base_dep])
wal_dep = declare_dependency(link_with: wal_lib, include_directories: root,
  dependencies: [base_dep])
