# The files that 'meson install' adds to the program. The program generates some of them.
keelfs_paths = {'bindir': get_option('prefix') / get_option('bindir'),
  'helperdir': get_option('prefix') / 'lib/keelfs'}
# cmd/local/packaged_files.c lists the same units for 'keelfs install'.
systemd_units = ['keelfs.service.in', 'keelfs-mount.service.in', 'keelfs-guard@.service.in',
  'keelfs-share@.service.in', 'keelfs-agent@.service.in', 'keelfs-register@.service.in',
  'keelfs-render@.service.in', 'keelfs-leader@.service.in', 'keelfs-reload@.service.in',
  'keelfs-recover-shares.service.in', 'keelfs-report.service.in', 'keelfs-witness.service.in',
  'keelfs-backup-copy.service.in', 'keelfs-backup-copy.timer']
foreach unit : systemd_units
  units_dir = get_option('prefix') / 'lib/systemd/system'
  if unit.endswith('.in')
    configure_file(input: unit, output: '@BASENAME@', configuration: keelfs_paths, install_dir: units_dir)
  else
    install_data(unit, install_dir: units_dir)
  endif
endforeach
# It is in the chart's folder, because a chart can use only its own files.
install_data('helm/keelfs/files/backup-copy', install_dir: keelfs_paths['helperdir'], install_mode: 'rwxr-xr-x')
install_data('keelfs.sysusers', rename: 'keelfs.conf',
  install_dir: get_option('prefix') / 'lib/sysusers.d')

if meson.can_run_host_binaries() and get_option('b_sanitize') == 'none'
  foreach page : ['keelfs.1', 'keelfs-server.8']
    custom_target(page, output: page, capture: true,
      command: [find_program('man.py'), keelfs_exe, page], install: true,
      install_dir: get_option('mandir') / 'man' + page.substring(-1))
  endforeach
  custom_target('completion', output: 'keelfs', capture: true,
    command: [keelfs_exe, 'completion', 'bash'], install: true,
    install_dir: get_option('datadir') / 'bash-completion/completions')
endif
