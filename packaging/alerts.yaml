# Prometheus alert rules for a keelfs cluster whose members are scraped as the job "etcd".
# Each description says what to do. The manual's page METRICS.md is generated from this file.
groups:
  - name: keelfs
    rules:
      - alert: MemberDown
        expr: up{job="etcd"} == 0
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          description: "Check the machine and its network, or replace the member as the manual's CLUSTER.md shows."

      - alert: MemberNotReached
        expr: sum by (To) (rate(etcd_network_peer_sent_failures_total{job="etcd"}[2m])) > 0.01
        for: 10m
        annotations:
          summary: "messages to the member {{ $labels.To }} are lost"
          description: "Check the machine and its network, or replace the member as the manual's CLUSTER.md shows."

      # With a witness, one of two members is enough. StatusProblem then reports works_alone.
      - alert: QuorumLost
        expr: 2 * sum(up{job="etcd"}) <= count(up{job="etcd"}) unless max(keelfs_leads_alone{job="etcd"}) == 1
        for: 3m
        annotations:
          summary: "half of the members or more are down, so nothing can be written"
          description: "Start the missing members, or see 'The quorum is lost' in the manual's TROUBLESHOOTING.md."

      - alert: NoLeader
        expr: etcd_server_has_leader{job="etcd"} < 1
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} knows no leader"
          description: "Start the missing members, or see 'The quorum is lost' in the manual's TROUBLESHOOTING.md."

      - alert: LeadersChange
        expr: max(increase(etcd_server_leader_changes_seen_total{job="etcd"}[15m])) >= 4
        for: 5m
        annotations:
          summary: "the leader has changed four times or more in 15 minutes"
          description: "Give the WAL its own disk (--wal-dir), or raise --heartbeat-interval and --election-timeout."

      - alert: RequestsFail
        expr: |
          sum by (instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="etcd",
            grpc_code=~"DataLoss|DeadlineExceeded|FailedPrecondition|Internal|ResourceExhausted|Unavailable|Unknown"}[5m]))
          > 0.05 * sum by (instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="etcd"}[5m]))
        for: 5m
        annotations:
          summary: "more than 5 % of the calls of {{ $labels.grpc_method }} fail on {{ $labels.instance }}"
          description: "Read the member's log. All writes fail without a quorum or at the quota."

      # With --metrics=extensive.
      - alert: RequestsSlow
        expr: |
          histogram_quantile(0.99, sum by (instance, grpc_method, le) (
            rate(grpc_server_handling_seconds_bucket{job="etcd", grpc_type="unary", grpc_method!~"Defragment|Lock|Campaign"}[5m]))) > 0.15
        for: 10m
        annotations:
          summary: "1 % of the calls of {{ $labels.grpc_method }} take {{ $value }} s or more on {{ $labels.instance }}"
          description: "Group keelfs_loop_turn_duration_seconds by its label 'part', to see which subsystem causes the delay."

      - alert: MembersFarApart
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job="etcd"}[5m])) > 0.15
        for: 10m
        annotations:
          summary: "a round trip from {{ $labels.instance }} to {{ $labels.To }} takes {{ $value }} s"
          description: "Give the WAL its own disk (--wal-dir), or raise --heartbeat-interval and --election-timeout."

      - alert: ProposalsFail
        expr: rate(etcd_server_proposals_failed_total{job="etcd"}[15m]) > 5
        for: 15m
        annotations:
          summary: "{{ $value }} writes a second time out on {{ $labels.instance }}"
          description: "Read the member's log. All writes fail without a quorum or at the quota."

      - alert: LogSyncsSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd"}[5m])) > 0.5
        for: 10m
        annotations:
          summary: "a sync of the WAL takes {{ $value }} s on {{ $labels.instance }}"
          description: "Give the WAL its own disk (--wal-dir), or raise --heartbeat-interval and --election-timeout."

      # A quarter of a second in etcd, where writers wait for it.
      - alert: StoreCommitsSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job="etcd"}[5m])) > 5
        for: 10m
        annotations:
          summary: "a commit of the store takes {{ $value }} s on {{ $labels.instance }}"
          description: "Give the WAL its own disk (--wal-dir), or raise --heartbeat-interval and --election-timeout."

      - alert: StoreDamaged
        expr: keelfs_store_damaged{job="etcd"} == 1
        for: 1m
        annotations:
          summary: "the store of {{ $labels.instance }} is damaged, and has not been repaired"
          description: "Check the disk, and see 'A member is corrupt' in the manual's TROUBLESHOOTING.md."

      # A repair may be over before the next scrape.
      - alert: StoreRepaired
        expr: increase(keelfs_store_repairs_total{job="etcd"}[1d]) > 0
        annotations:
          summary: "{{ $labels.instance }} has replaced a damaged store: check its disk"
          description: "Check the disk, and see 'A member is corrupt' in the manual's TROUBLESHOOTING.md."

      - alert: BackupsOff
        expr: count(keelfs_history_budget{job="etcd"}) unless count(keelfs_backup_age_seconds{job="etcd"})
        for: 1h
        annotations:
          summary: "no member saves scheduled backups"
          description: "Set KEELFS_BACKUP_DIR on a member, and restart it."

      # The age is +Inf before the first backup.
      - alert: BackupOld
        expr: keelfs_backup_age_seconds{job="etcd"} > 2 * keelfs_backup_interval_seconds{job="etcd"} + 600
        for: 15m
        annotations:
          summary: "{{ $labels.instance }} has no recent backup"
          description: "Read the cause of the failure in the member's log."

      - alert: BackupsFail
        expr: keelfs_backup_failing{job="etcd"} == 1
        for: 15m
        annotations:
          summary: "the backups of {{ $labels.instance }} fail; its log says why"
          description: "Read the cause of the failure in the member's log."

      # One member's copies are enough. The age is +Inf before the first copy.
      - alert: BackupCopyOld
        expr: min(keelfs_backup_copy_age_seconds{job="etcd"} - 2 * keelfs_backup_interval_seconds{job="etcd"}) > 3600
        for: 15m
        annotations:
          summary: "no recent backup has been copied to another machine"
          description: "Read why the copies fail: journalctl -u keelfs-backup-copy"

      - alert: BackupWithoutCA
        expr: min(keelfs_backup_has_ca{job="etcd"}) == 0
        for: 1h
        annotations:
          summary: "backups cannot restore the cluster's CA"
          description: "Run 'keelfs recovery-key create' on a member, and keep the key."

      - alert: CARetired
        expr: keelfs_ca_retired{job="etcd"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} runs on a CA that the cluster has retired"
          description: "Run 'keelfs ca rotate'."

      # Every member reports the whole cluster's problems.
      - alert: StatusProblem
        expr: max by (code, severity) (keelfs_status_problems{job="etcd", severity!="note"}) > 0
        for: 10m
        annotations:
          summary: "the cluster has the problem {{ $labels.code }}"
          description: "Run 'keelfs status' on a member, which gives the fix."

      - alert: ServiceFailed
        expr: max by (kind, name) (keelfs_service_machines{job="etcd", state=~"failing|holding"}) > 0
        for: 2m
        annotations:
          summary: "{{ $labels.name }} ({{ $labels.kind }}) has failed, or holds back a change, on {{ $value }} of the machines"
          description: "Run 'keelfs status' on a member, which names the machines and gives the fix."

      - alert: DeploymentIncomplete
        expr: max by (problem) (keelfs_deploy_problems{job="etcd"}) > 0
        for: 15m
        annotations:
          summary: "{{ $value }} deployment agents are {{ $labels.problem }}"
          description: "Run 'keelfs status', which names the machines and services."

      - alert: SaveFailed
        expr: increase(keelfs_mount_failed_saves_total[15m]) > 0
        annotations:
          summary: "a mount of {{ $labels.instance }} could not save a file"
          description: "Search the mount's log for 'failed to save', remove the cause that it names, and write the file again."

      - alert: QuotaNear
        expr: etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd"} > 0.95 * etcd_server_quota_backend_bytes{job="etcd"}
        for: 10m
        annotations:
          summary: "the store of {{ $labels.instance }} is nearly full"
          description: "Delete files and compact the history, or raise --quota-backend-bytes."

      # The history budget lets the store grow to 70 % of the quota, and then compacts.
      - alert: QuotaSoon
        expr: |
          predict_linear(etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd"}[4h], 4 * 3600)
          > etcd_server_quota_backend_bytes{job="etcd"}
          unless (
            keelfs_history_budget{job="etcd"} == 1
            and etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd"} < 0.8 * etcd_server_quota_backend_bytes{job="etcd"}
          )
        for: 10m
        annotations:
          summary: "the store of {{ $labels.instance }} will be full in four hours"
          description: "Delete files and compact the history, or raise --quota-backend-bytes."

      - alert: StoreHalfEmpty
        expr: |
          etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd"} > 100 * 1024 * 1024
          and etcd_mvcc_db_total_size_in_use_in_bytes < 0.5 * etcd_mvcc_db_total_size_in_bytes
        for: 10m
        annotations:
          summary: "a defragmentation would give back half of the store of {{ $labels.instance }}"
          description: "Run 'keelfs defrag'."

      # From 30 days before the expiry, or when a fifth of a short lifetime is left.
      - alert: CertificateExpiresSoon
        expr: keelfs_certificate_expiring{job="etcd"} == 1
        for: 5m
        annotations:
          summary: "the {{ $labels.use }} certificate {{ $labels.subject }} of {{ $labels.instance }} is overdue for renewal"
          description: "Renew the certificate. After 'keelfs init', the member's log says why its automatic renewal failed."

      # A file of trusted CAs may hold an expired one that nothing depends on.
      - alert: CertificateExpired
        expr: keelfs_certificate_expiry_timestamp_seconds{job="etcd", kind!="ca"} < time()
        annotations:
          summary: "the {{ $labels.use }} certificate {{ $labels.subject }} of {{ $labels.instance }} has expired"
          description: "Renew the certificate. After 'keelfs init', the member's log says why its automatic renewal failed."
