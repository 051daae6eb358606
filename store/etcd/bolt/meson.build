bolt_lib = static_library('bolt', 'read.c', 'write.c',
  include_directories: root, dependencies: [base_dep])
bolt_dep = declare_dependency(link_with: bolt_lib, include_directories: root,
  dependencies: [base_dep])
