# The page's files are embedded unchanged; there is no other build step.
ui_pages = files('index.html', 'style.css', 'icon.svg', 'api.js', 'bytes.js', 'dom.js',
  'deploys.js', 'diff.js', 'feed.js', 'file.js', 'folder.js', 'health.js', 'history.js', 'keys.js', 'leases.js', 'live.js',
  'main.js', 'members.js', 'machines.js', 'restore.js', 'search.js', 'session.js', 'status.js', 'tree.js', 'value.js')
ui_lib = static_library('ui',
  custom_target('ui_files', input: ui_pages, output: 'ui_files.c', depend_files: files('embed.py'),
    command: [find_program('python3'), files('embed.py'), '@OUTPUT@', '@INPUT@']),
  include_directories: root)
ui_dep = declare_dependency(link_with: ui_lib, include_directories: root)
