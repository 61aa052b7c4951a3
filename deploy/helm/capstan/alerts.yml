# Alerts for Capstan. Scrape each cluster as one job whose name starts with "capstan".
# `capstan health` names the remedy for most of them.
groups:
  - name: capstan
    rules:
      - alert: CapstanNoQuorum
        expr: max by (job) (capstan_mon_leader) == 0 or absent(capstan_mon_leader)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No monitor leads; the file system is unavailable."
      - alert: CapstanTargetDown
        expr: up{job=~"capstan.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
      - alert: CapstanDaemonDown
        expr: capstan_up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.daemon }} does not answer."
      - alert: CapstanMonitorOutOfQuorum
        expr: >-
          capstan_mon_raft_last_contact_seconds > 30
          or capstan_mon_raft_last_contact_seconds < 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.daemon }} does not hear from the leader."
      - alert: CapstanHealthError
        expr: max by (job, code) (capstan_mon_health{severity="error"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.code }}: I/O is blocked or data is at risk; see capstan health."
      - alert: CapstanHealthWarning
        expr: max by (job, code) (capstan_mon_health{severity="warn"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.code }}: see capstan health."
      - alert: CapstanHealthUnknown
        expr: max by (job) (capstan_mon_health_checked) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leading monitor cannot check the cluster's health."
      - alert: CapstanOSDDown
        expr: >-
          max by (job) ((capstan_mon_osds{state="down"} > 0)
          and on (job, instance, daemon) capstan_mon_leader == 1)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} OSDs are down."
      - alert: CapstanPGsStuck
        expr: >-
          max by (job) ((capstan_mon_pgs{state="stuck"} > 0)
          and on (job, instance, daemon) capstan_mon_leader == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "I/O waits for {{ $value }} PGs."
      - alert: CapstanPGsDegraded
        expr: >-
          max by (job) ((capstan_mon_pgs{state="degraded"} > 0)
          and on (job, instance, daemon) capstan_mon_leader == 1)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} PGs have too few replicas."
      - alert: CapstanRankInactive
        expr: >-
          max by (job) ((capstan_mon_ranks_inactive > 0)
          and on (job, instance, daemon) capstan_mon_leader == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} metadata ranks do not serve."
      - alert: CapstanNoStandby
        expr: >-
          max by (job) ((capstan_mon_standbys == 0)
          and on (job, instance, daemon) capstan_mon_leader == 1)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "No standby could take over a rank."
      - alert: CapstanOSDNearFull
        expr: capstan_osd_store_used_bytes / capstan_osd_store_bytes >= 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.daemon }} is nearly full."
      - alert: CapstanOSDFull
        expr: capstan_osd_store_used_bytes / capstan_osd_store_bytes >= 0.94
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.daemon }} is at the limit where writes fail."
      - alert: CapstanOSDHostFull
        expr: increase(capstan_osd_host_full_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The file system under {{ $labels.daemon }} is full."
      - alert: CapstanBadBlocks
        expr: increase(capstan_osd_bad_blocks_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.daemon }} found checksum errors; check its disk."
      - alert: CapstanMirrorLag
        expr: max by (job, path, role) (capstan_mds_mirror_lag_seconds) > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The mirror whose {{ $labels.role }} is {{ $labels.path }} has finished no round for an hour."
      - alert: CapstanSlowOperations
        expr: increase(capstan_slow_ops_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Operations of {{ $labels.daemon }} keep exceeding slow_op."
      - alert: CapstanClientEvicted
        expr: increase(capstan_mds_evictions_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.daemon }} evicted a client, which may have lost buffered data."
      - alert: CapstanMountLostChanges
        expr: capstan_mount_pending_losses > 0
        labels: {severity: warning}
        annotations:
          summary: "The mount {{ $labels.daemon }} has lost unsynced changes; `capstan lost` lists them."
      - alert: CapstanWatchesSuspended
        expr: capstan_mount_inotify_watches{state="suspended"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Inotify watches on {{ $labels.daemon }} miss the changes of other hosts; its log has the cause."
      - alert: CapstanS3Errors
        expr: increase(capstan_s3_requests_total{code="InternalError"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "An S3 gateway fails {{ $labels.op }} requests; its log has the cause."
