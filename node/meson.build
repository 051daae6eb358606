crypt = dependency('libcrypt', include_type: 'system')
node_lib = static_library('node',
  'admin.c', 'ask.c', 'auth.c', 'password.c', 'admin_snapshot.c', 'admin_defragment.c', 'admin_hash.c', 'admin_members.c', 'auto_compact.c', 'check.c', 'compactor.c', 'verdict.c', 'lane.c', 'restore.c', 'snapshot_file.c',
  'building.c', 'data_dir.c', 'fetch.c', 'promote.c', 'read_lease.c', 'read_lease_grantor.c', 'read_lease_reader.c', 'takeover.c', 'flush.c', 'identity.c', 'install.c',
  'lease_calls.c', 'lease_lead.c', 'lease_record.c', 'lease_table.c',
  'join.c', 'lazy.c', 'links.c', 'membership.c', 'membership_codec.c', 'mend.c', 'node.c', 'open.c', 'peers.c', 'pending.c', 'question.c', 'receiver.c', 'replica.c', 'replica_alarm.c', 'replica_conf.c', 'replica_handover.c', 'replica_judge.c', 'replica_members.c', 'replica_move.c',
  'replica_auth.c', 'replica_catch_up.c', 'replica_format.c', 'replica_forward.c', 'replica_kv.c', 'replica_large.c', 'replica_log.c', 'replica_read.c', 'replica_read_lease.c', 'replica_start.c', 'replica_write.c', 'save.c', 'sender.c', 'taken.c', 'worker.c',
  include_directories: root,
  dependencies: [base_dep, kv_dep, raft_dep, proto_dep, wal_dep, store_dep, etcdfile_dep, net_dep,
                 threads, crypt])
node_dep = declare_dependency(link_with: node_lib, include_directories: root,
  dependencies: [base_dep, kv_dep, raft_dep, proto_dep, wal_dep, store_dep, etcdfile_dep, net_dep,
                 threads, crypt])
