yaml = dependency('yaml-0.1')
cmd_lib = static_library('cmd',
  'bus_error.c', 'capabilities.c', 'clients.c', 'flag_value.c', 'flags.c', 'flags_environment.c', 'flags_file.c', 'flags_review.c', 'handover.c', 'help.c', 'host.c', 'initial_check.c',
  'log_files.c', 'log_options.c',
  'mounts.c', 'mounts_metrics.c', 'nearest.c', 'notify.c', 'paths.c', 'progress.c', 'reload_check.c', 'server.c', 'server_checks.c',
  'server_flags.c', 'server_options.c', 'server_tls.c', 'signals.c',
  'snapshot.c', 'wal_dir.c',
  c_args: '-DKEELFS_VERSION="' + meson.project_version() + '"',
  include_directories: root, dependencies: [net_dep, kv_dep, yaml])
cmd_dep = declare_dependency(link_with: cmd_lib, include_directories: root,
  dependencies: [net_dep, kv_dep, api_dep, yaml])

keelfs_exe = executable('keelfs', link_whole: ctl_lib,
  dependencies: [cmd_dep, node_dep, fs_dep, api_dep, client_dep, math], install: true,
  pie: true, link_args: ['-Wl,-z,relro,-z,now'])
# mount -t fuse.keelfs, and lines of /etc/fstab: ctl/mount_helper.h.
foreach name : ['mount.keelfs', 'mount.fuse.keelfs']
  install_symlink(name, pointing_to: '..' / get_option('bindir') / 'keelfs',
    install_dir: get_option('sbindir'))
endforeach
