# Run with: promtool test rules alerts_test.yml
rule_files: [alerts.yml]
tests:
  - name: only the leader's view of the OSDs counts
    interval: 1m
    input_series:
      - {series: 'capstan_mon_leader{job="capstan",daemon="mon.a"}', values: 1x10 0x5}
      - {series: 'capstan_mon_leader{job="capstan",daemon="mon.b"}', values: 0x15}
      - {series: 'capstan_mon_osds{job="capstan",daemon="mon.a",state="down"}', values: 0x4 2x10}
      - {series: 'capstan_mon_osds{job="capstan",daemon="mon.b",state="down"}', values: 3x15}
    alert_rule_test:
      - {eval_time: 4m, alertname: CapstanOSDDown}
      - {eval_time: 4m, alertname: CapstanNoQuorum}
      - eval_time: 9m
        alertname: CapstanOSDDown
        exp_alerts:
          - exp_labels: {job: capstan, severity: warning}
            exp_annotations: {summary: 2 OSDs are down.}
      - eval_time: 14m
        alertname: CapstanNoQuorum
        exp_alerts:
          - exp_labels: {job: capstan, severity: critical}
            exp_annotations: {summary: No monitor leads; the file system is unavailable.}
  - name: every health code has an alert, and errors fire sooner
    interval: 1m
    input_series:
      - {series: 'capstan_mon_health{job="capstan",code="SHARDS_LOST",severity="error"}', values: 0x2 1x20}
      - {series: 'capstan_mon_health{job="capstan",code="CLOCK_SKEW",severity="warn"}', values: 0x2 2x20}
      - {series: 'capstan_mon_health{job="capstan",code="PG_LOST",severity="error"}', values: 0x23}
      - {series: 'capstan_mon_health_checked{job="capstan"}', values: 1x10 0x12}
    alert_rule_test:
      - {eval_time: 2m, alertname: CapstanHealthError}
      - {eval_time: 5m, alertname: CapstanHealthWarning}
      - {eval_time: 12m, alertname: CapstanHealthUnknown}
      - eval_time: 5m
        alertname: CapstanHealthError
        exp_alerts:
          - exp_labels: {job: capstan, code: SHARDS_LOST, severity: critical}
            exp_annotations: {summary: "SHARDS_LOST: I/O is blocked or data is at risk; see capstan health."}
      - eval_time: 20m
        alertname: CapstanHealthWarning
        exp_alerts:
          - exp_labels: {job: capstan, code: CLOCK_SKEW, severity: warning}
            exp_annotations: {summary: "CLOCK_SKEW: see capstan health."}
      - eval_time: 20m
        alertname: CapstanHealthUnknown
        exp_alerts:
          - exp_labels: {job: capstan, severity: warning}
            exp_annotations: {summary: "The leading monitor cannot check the cluster's health."}
  - name: a mirror that stands still
    interval: 1m
    input_series:
      - {series: 'capstan_mds_mirror_lag_seconds{job="capstan",path="/home",role="target",pair="0a"}', values: 0+60x70}
    alert_rule_test:
      - {eval_time: 60m, alertname: CapstanMirrorLag}
      - eval_time: 70m
        alertname: CapstanMirrorLag
        exp_alerts:
          - exp_labels: {job: capstan, path: /home, role: target, severity: warning}
            exp_annotations: {summary: The mirror whose target is /home has finished no round for an hour.}
  - name: a watch that stays suspended
    interval: 1m
    input_series:
      - {series: 'capstan_mount_inotify_watches{daemon="/mnt",state="followed"}', values: 3x10}
      - {series: 'capstan_mount_inotify_watches{daemon="/mnt",state="suspended"}', values: 0 0 1x8}
    alert_rule_test:
      - {eval_time: 6m, alertname: CapstanWatchesSuspended}
      - eval_time: 8m
        alertname: CapstanWatchesSuspended
        exp_alerts:
          - exp_labels: {daemon: /mnt, state: suspended, severity: warning}
            exp_annotations: {summary: "Inotify watches on /mnt miss the changes of other hosts; its log has the cause."}
  - name: a loss until it is accepted
    interval: 1m
    input_series:
      - {series: 'capstan_mount_pending_losses{daemon="/mnt"}', values: 0 2 2 0}
    alert_rule_test:
      - eval_time: 1m
        alertname: CapstanMountLostChanges
        exp_alerts:
          - exp_labels: {daemon: /mnt, severity: warning}
            exp_annotations: {summary: "The mount /mnt has lost unsynced changes; `capstan lost` lists them."}
      - {eval_time: 3m, alertname: CapstanMountLostChanges}
