# Prometheus alert rules for a keelfs cluster whose members are scraped as the job "etcd".
# The manual's page MONITORING.md says what to do about each alert.
groups:
  - name: keelfs
    rules:
      - alert: MemberDown
        expr: up{job="etcd"} == 0
        for: 10m
        annotations: {summary: "{{ $labels.instance }} is not there"}

      - alert: MemberNotReached
        expr: sum by (To) (rate(etcd_network_peer_sent_failures_total{job="etcd"}[2m])) > 0.01
        for: 10m
        annotations: {summary: "what others send to {{ $labels.To }} is lost"}

      - alert: QuorumLost
        expr: 2 * sum(up{job="etcd"}) <= count(up{job="etcd"})
        for: 3m
        annotations: {summary: "half of the members or more are away: nothing can be written"}

      - alert: NoLeader
        expr: etcd_server_has_leader{job="etcd"} < 1
        for: 1m
        annotations: {summary: "{{ $labels.instance }} knows no leader"}

      - alert: LeadersChange
        expr: max(increase(etcd_server_leader_changes_seen_total{job="etcd"}[15m])) >= 4
        for: 5m
        annotations: {summary: "four leaders or more in a quarter of an hour: slow disks, or a bad network"}

      - alert: RequestsFail
        expr: |
          sum by (instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="etcd",
            grpc_code=~"DataLoss|DeadlineExceeded|FailedPrecondition|Internal|ResourceExhausted|Unavailable|Unknown"}[5m]))
          > 0.05 * sum by (instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="etcd"}[5m]))
        for: 5m
        annotations: {summary: "more than a twentieth of {{ $labels.grpc_method }} fails on {{ $labels.instance }}"}

      # With --metrics=extensive.
      - alert: RequestsSlow
        expr: |
          histogram_quantile(0.99, sum by (instance, grpc_method, le) (
            rate(grpc_server_handling_seconds_bucket{job="etcd", grpc_type="unary", grpc_method!~"Defragment|Lock|Campaign"}[5m]))) > 0.15
        for: 10m
        annotations: {summary: "one {{ $labels.grpc_method }} of a hundred takes {{ $value }} s on {{ $labels.instance }}"}

      - alert: MembersFarApart
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job="etcd"}[5m])) > 0.15
        for: 10m
        annotations: {summary: "{{ $value }} s from {{ $labels.instance }} to {{ $labels.To }} and back"}

      - alert: ProposalsFail
        expr: rate(etcd_server_proposals_failed_total{job="etcd"}[15m]) > 5
        for: 15m
        annotations: {summary: "{{ $value }} writes a second come to nothing on {{ $labels.instance }}"}

      - alert: LogSyncsSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd"}[5m])) > 0.5
        for: 10m
        annotations: {summary: "the disk under the log of {{ $labels.instance }} takes {{ $value }} s for a sync"}

      # A quarter of a second in etcd, where writers wait for it.
      - alert: StoreCommitsSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job="etcd"}[5m])) > 5
        for: 10m
        annotations: {summary: "the disk under the store of {{ $labels.instance }} takes {{ $value }} s for a commit"}

      - alert: StoreDamaged
        expr: keelfs_store_damaged{job="etcd"} == 1
        for: 1m
        annotations: {summary: "the store of {{ $labels.instance }} is damaged, and has not been repaired"}

      # A repair may be over before the next scrape.
      - alert: StoreRepaired
        expr: increase(keelfs_store_repairs_total{job="etcd"}[1d]) > 0
        annotations: {summary: "{{ $labels.instance }} has replaced a damaged store: check its disk"}

      - alert: BackupsOff
        expr: count(keelfs_history_budget{job="etcd"}) unless count(keelfs_backup_age_seconds{job="etcd"})
        for: 1h
        annotations: {summary: "no member saves scheduled backups"}

      # The age is +Inf before the first backup.
      - alert: BackupOld
        expr: keelfs_backup_age_seconds{job="etcd"} > 2 * keelfs_backup_interval_seconds{job="etcd"} + 600
        for: 15m
        annotations: {summary: "{{ $labels.instance }} has no recent backup"}

      - alert: BackupsFail
        expr: keelfs_backup_failing{job="etcd"} == 1
        for: 15m
        annotations: {summary: "the backups of {{ $labels.instance }} fail; its log says why"}

      # One member's copies are enough. The age is +Inf before the first copy.
      - alert: BackupCopyOld
        expr: min(keelfs_backup_copy_age_seconds{job="etcd"} - 2 * keelfs_backup_interval_seconds{job="etcd"}) > 3600
        for: 15m
        annotations: {summary: "no recent backup has been copied to another machine"}

      - alert: BackupWithoutCA
        expr: min(keelfs_backup_has_ca{job="etcd"}) == 0
        for: 1h
        annotations: {summary: "backups cannot restore the cluster's CA: run 'keelfs recovery-key create'"}

      - alert: CARetired
        expr: keelfs_ca_retired{job="etcd"} == 1
        for: 5m
        annotations: {summary: "{{ $labels.instance }} runs on a CA that the cluster has retired: run 'keelfs ca rotate'"}

      # Every member reports the whole cluster's problems.
      - alert: StatusProblem
        expr: max by (code, severity) (keelfs_status_problems{job="etcd", severity!="note"}) > 0
        for: 10m
        annotations: {summary: "the cluster has the problem {{ $labels.code }}: run 'keelfs status'"}

      - alert: DeploymentIncomplete
        expr: max by (problem) (keelfs_deploy_problems{job="etcd"}) > 0
        for: 15m
        annotations: {summary: "{{ $value }} deployment agents are {{ $labels.problem }}: run 'keelfs status'"}

      - alert: SaveFailed
        expr: increase(keelfs_mount_failed_saves_total[15m]) > 0
        annotations: {summary: "a mount of {{ $labels.instance }} could not save a file: its log names the file, the program and the cause"}

      - alert: QuotaNear
        expr: etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd"} > 0.95 * etcd_server_quota_backend_bytes{job="etcd"}
        for: 10m
        annotations: {summary: "the store of {{ $labels.instance }} is nearly full: delete, compact, or raise the quota"}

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
        annotations: {summary: "the store of {{ $labels.instance }} will be full in four hours"}

      - alert: StoreHalfEmpty
        expr: |
          etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd"} > 100 * 1024 * 1024
          and etcd_mvcc_db_total_size_in_use_in_bytes < 0.5 * etcd_mvcc_db_total_size_in_bytes
        for: 10m
        annotations: {summary: "a defragmentation would give back half of the store of {{ $labels.instance }}"}

      # From 30 days before the expiry, or when a fifth of a short lifetime is left.
      - alert: CertificateExpiresSoon
        expr: keelfs_certificate_expiring{job="etcd"} == 1
        for: 5m
        annotations: {summary: "the {{ $labels.use }} certificate {{ $labels.subject }} of {{ $labels.instance }} is overdue for renewal"}

      # A file of trusted CAs may hold an expired one that nothing depends on.
      - alert: CertificateExpired
        expr: keelfs_certificate_expiry_timestamp_seconds{job="etcd", kind!="ca"} < time()
        annotations: {summary: "the {{ $labels.use }} certificate {{ $labels.subject }} of {{ $labels.instance }} has expired"}
