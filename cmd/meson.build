yaml = dependency('yaml-0.1')
cmd_lib = static_library('cmd',
  'common/bus_error.c',
  'common/progress.c',
  'common/signals.c',
  'flags/args.c',
  'flags/flag_value.c',
  'flags/flags.c',
  'flags/flags_environment.c',
  'flags/flags_file.c',
  'flags/flags_review.c',
  'flags/nearest.c',
  'server/capabilities.c',
  'server/clients.c',
  'server/expiry.c',
  'server/handover.c',
  'server/host.c',
  'server/initial_check.c',
  'server/log_files.c',
  'server/mounts.c',
  'server/mounts_metrics.c',
  'server/reload_check.c',
  'server/server.c',
  'server/server_tls.c',
  'server/snapshot.c',
  'server/systemd.c',
  'server/wal_dir.c',
  'server/options/help.c',
  'server/options/log_options.c',
  'server/options/paths.c',
  'server/options/server_checks.c',
  'server/options/server_flags.c',
  'server/options/server_options.c',
  c_args: '-DKEELFS_VERSION="' + meson.project_version() + '"',
  include_directories: root, dependencies: [net_dep, kv_dep, yaml])
cmd_dep = declare_dependency(link_with: cmd_lib, include_directories: root,
  dependencies: [net_dep, kv_dep, api_dep, yaml])

keelfs_exe = executable('keelfs', 'main.c', link_whole: ctl_lib,
  dependencies: [cmd_dep, node_dep, fs_dep, api_dep, client_dep, math], install: true,
  pie: true, link_args: ['-Wl,-z,relro,-z,now'])
# mount -t fuse.keelfs, and lines of /etc/fstab: cmd/ctl/commands/mount_helper.h.
foreach name : ['mount.keelfs', 'mount.fuse.keelfs']
  install_symlink(name, pointing_to: '..' / get_option('bindir') / 'keelfs',
    install_dir: get_option('sbindir'))
endforeach
