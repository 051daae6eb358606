# The system calls that disk_test.c makes fail, short and interrupted.
wrapped = ['fdatasync', 'flock', 'fsync', 'pread64', 'pwrite64']
wrap_args = []
foreach name : wrapped
  wrap_args += '-Wl,--wrap=' + name
endforeach

base_test = executable('base_test',
  'buf_test.c', 'capacity_test.c',
  'codec_test.c', 'crc32c_test.c', 'sha1_test.c', 'sha256_test.c', 'disk_both_test.c',
  'disk_sim_test.c',
  'disk_test.c', 'dir_test.c', 'fiber_test.c', 'hold_test.c', 'json_test.c', 'line_diff_test.c', 'log_test.c', 'maps_test.c', 'moment_test.c',
  'mount_table_test.c', 'must_test.c',
  'offload_test.c', 'prng_test.c', 'quote_test.c', 'size_test.c', 'status_test.c',
  link_args: wrap_args,
  dependencies: [base_dep, test_dep])
test('base', base_test, protocol: 'tap', env: tap, suite: 'fast')
