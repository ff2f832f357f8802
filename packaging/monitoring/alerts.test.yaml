# For `promtool test rules`: each alert of alerts.yaml fires when it should, and not before.
rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - name: a healthy cluster is silent
    interval: 1m
    input_series:
      - {series: 'up{job="quorate", cluster="prod", instance="a"}', values: 1x60}
      - {series: 'up{job="quorate", cluster="prod", instance="b"}', values: 1x60}
      - {series: 'up{job="quorate", cluster="prod", instance="c"}', values: 1x60}
      - {series: 'up{job="quorate", cluster="single", instance="d"}', values: 1x60}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="quorate", cluster="prod", instance="a"}', values: 700x60}
      - {series: 'etcd_server_quota_backend_bytes{job="quorate", cluster="prod", instance="a"}', values: 1000x60}
      - {series: 'node_filesystem_avail_bytes{job="quorate-machines", cluster="prod", instance="a", mountpoint="/var"}', values: 800x60}
      - {series: 'node_filesystem_avail_bytes{job="quorate-machines", cluster="prod", instance="a", mountpoint="/boot"}', values: 1x60}
      - {series: 'quorate_tls_certificate_not_after_seconds{job="quorate", cluster="prod", instance="a", door="client"}', values: 1300000x60}
      - {series: 'quorate_backup_failures{instance="g"}', values: 2x60}
      - {series: 'quorate_backup_prune_failing{instance="g"}', values: 0x60}
      - {series: 'quorate_backup_corrupt_members{instance="g"}', values: 0x60}
      - {series: 'quorate_backup_last_success_timestamp_seconds{instance="g"}', values: 0x60}
      - {series: 'quorate_backup_last_proved_timestamp_seconds{instance="g"}', values: 0x60}
      - {series: 'quorate_backup_recorded_timestamp_seconds{instance="g"}', values: 0+60x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 59m, exp_samples: []}

  - name: two of three members
    interval: 1m
    input_series:
      - {series: 'up{job="quorate", cluster="prod", instance="a"}', values: 1x30}
      - {series: 'up{job="quorate", cluster="prod", instance="b"}', values: 1x30}
      - {series: 'up{job="quorate", cluster="prod", instance="c"}', values: 1 0x30}
      - {series: 'up{job="quorate", cluster="single", instance="d"}', values: 1x30}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorumAtRisk}
      - eval_time: 6m
        alertname: QuorumAtRisk
        exp_alerts:
          - exp_labels: {job: quorate, cluster: prod, severity: critical}
            exp_annotations:
              summary: Restart or replace the failed members of prod. It has no fault tolerance left.
              runbook: docs/alerts.md#members-are-down
      - eval_time: 16m
        alertname: BackupAgentGone
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Start quorate-backup-agent. Prometheus cannot scrape any agent, so backups may have stopped.
              runbook: docs/alerts.md#an-agent-needs-attention

  - name: members fail one by one, in a job with other programs and another cluster
    interval: 1m
    input_series:
      - {series: 'up{job="db", instance="a"}', values: 1x29 0x90}
      - {series: 'etcd_server_has_leader{job="db", instance="a"}', values: 1x19 0x9 stale}
      - {series: 'up{job="db", instance="b"}', values: 1x19 0x100}
      - {series: 'etcd_server_has_leader{job="db", instance="b"}', values: 1x19 stale}
      - {series: 'up{job="db", instance="c"}', values: 1x9 0x110}
      - {series: 'etcd_server_has_leader{job="db", instance="c"}', values: 1x9 stale}
      - {series: 'up{job="db", instance="a", namespace="healthy"}', values: 1x120}
      - {series: 'etcd_server_has_leader{job="db", instance="a", namespace="healthy"}', values: 1x120}
      - {series: 'up{job="db", instance="web"}', values: 1 0x120}
      - {series: 'up{job="db", instance="proxy"}', values: 1x120}
      - {series: 'etcd_server_has_leader{job="db", instance="proxy"}', values: 0x120}
      - {series: 'etcd_server_quota_backend_bytes{job="db", instance="proxy"}', values: 0x120}
    promql_expr_test:
      - expr: &firing count by (alertname) (ALERTS{alertstate="firing", alertname!="BackupAgentGone"})
        eval_time: 14m
        exp_samples: []
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="MemberMissing"}', value: 1}
          - {labels: '{alertname="QuorumAtRisk"}', value: 1}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="MemberMissing"}', value: 1}
          - {labels: '{alertname="QuorumAtRisk"}', value: 1}
      - expr: *firing
        eval_time: 21m
        exp_samples:
          - {labels: '{alertname="MemberMissing"}', value: 1}
          - {labels: '{alertname="QuorumAtRisk"}', value: 1}
          - {labels: '{alertname="QuorumLost"}', value: 1}
      - expr: *firing
        eval_time: 31m
        exp_samples:
          - {labels: '{alertname="MemberMissing"}', value: 2}
          - {labels: '{alertname="QuorumAtRisk"}', value: 1}
      - expr: *firing
        eval_time: 32m
        exp_samples:
          - {labels: '{alertname="MemberMissing"}', value: 2}
          - {labels: '{alertname="QuorumAtRisk"}', value: 1}
          - {labels: '{alertname="ClusterDown"}', value: 1}
      - expr: *firing
        eval_time: 110m
        exp_samples:
          - {labels: '{alertname="MemberMissing"}', value: 3}
          - {labels: '{alertname="QuorumAtRisk"}', value: 1}
          - {labels: '{alertname="ClusterDown"}', value: 1}

  - name: a slow rolling restart is silent, although some member is down for twelve minutes
    interval: 1m
    input_series:
      - {series: 'up{job="db", instance="a"}', values: 1x4 0x3 1x20}
      - {series: 'etcd_server_has_leader{job="db", instance="a"}', values: 1x4 stale _x3 1x20}
      - {series: 'up{job="db", instance="b"}', values: 1x8 0x3 1x16}
      - {series: 'etcd_server_has_leader{job="db", instance="b"}', values: 1x8 stale _x3 1x16}
      - {series: 'up{job="db", instance="c"}', values: 1x12 0x3 1x12}
      - {series: 'etcd_server_has_leader{job="db", instance="c"}', values: 1x12 stale _x3 1x12}
      - {series: 'etcd_server_proposals_committed_total{job="db", instance="a"}', values: 0+60x29}
      - {series: 'etcd_server_proposals_failed_total{job="db", instance="a"}', values: 0+1x29}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing", alertname!="BackupAgentGone"}[1h])', eval_time: 29m, exp_samples: []}

  - name: two of five pods lose their addresses, and so their targets
    interval: 1m
    input_series:
      - {series: 'up{job="db", instance="a"}', values: 1x30}
      - {series: 'etcd_server_has_leader{job="db", instance="a"}', values: 1x30}
      - {series: 'etcd_server_is_leader{job="db", instance="a"}', values: 1x30}
      - {series: 'etcd_server_id{job="db", instance="a", server_id="a1"}', values: 1x30}
      - {series: 'etcd_server_id{job="db", instance="b", server_id="b1"}', values: 1x30}
      - {series: 'etcd_network_peer_received_bytes_total{job="db", instance="a", From="b1"}', values: 0+9x30}
      - {series: 'etcd_server_id{job="db", instance="c", server_id="c1"}', values: 1x30}
      - {series: 'etcd_network_peer_received_bytes_total{job="db", instance="a", From="c1"}', values: 0+9x30}
      - {series: 'etcd_server_id{job="db", instance="d", server_id="d1"}', values: 1x9 stale}
      - {series: 'etcd_network_peer_received_bytes_total{job="db", instance="a", From="d1"}', values: 0+9x9 81x20}
      - {series: 'etcd_network_peer_sent_failures_total{job="db", instance="a", To="d1"}', values: 0x9 9+9x20}
      - {series: 'etcd_server_id{job="db", instance="e", server_id="e1"}', values: 1x9 stale}
      - {series: 'etcd_network_peer_received_bytes_total{job="db", instance="a", From="e1"}', values: 0+9x9 81x20}
      - {series: 'etcd_network_peer_sent_failures_total{job="db", instance="a", To="e1"}', values: 0x9 9+9x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 14m
        exp_samples: []
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="MemberMissing"}', value: 2}
          - {labels: '{alertname="QuorumAtRisk"}', value: 1}

  - name: a learner that is down costs no fault tolerance
    interval: 1m
    input_series:
      - {series: 'up{job="db", instance="a"}', values: 1x30}
      - {series: 'etcd_server_has_leader{job="db", instance="a"}', values: 1x30}
      - {series: 'etcd_server_is_leader{job="db", instance="a"}', values: 1x30}
      - {series: 'etcd_server_id{job="db", instance="a", server_id="a1"}', values: 1x30}
      - {series: 'etcd_server_id{job="db", instance="b", server_id="b1"}', values: 1x30}
      - {series: 'etcd_network_peer_received_bytes_total{job="db", instance="a", From="b1"}', values: 0+9x30}
      - {series: 'etcd_server_id{job="db", instance="c", server_id="c1"}', values: 1x30}
      - {series: 'etcd_network_peer_received_bytes_total{job="db", instance="a", From="c1"}', values: 0+9x30}
      - {series: 'etcd_server_id{job="db", instance="d", server_id="d1"}', values: 1x9 stale}
      - {series: 'etcd_network_peer_received_bytes_total{job="db", instance="a", From="d1"}', values: 0+9x9 81x20}
      - {series: 'etcd_network_peer_sent_failures_total{job="db", instance="a", To="d1"}', values: 0x9 9+9x20}
      - {series: 'up{job="db", instance="d"}', values: 1x9 0x20}
      - {series: 'etcd_server_has_leader{job="db", instance="d"}', values: 1x9 stale}
      - {series: 'etcd_server_is_learner{job="db", instance="d"}', values: 1x9 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MemberMissing"}', value: 1}

  - name: neither does a removed member that is still a target
    interval: 1m
    input_series:
      - {series: 'up{job="db", instance="a"}', values: 1x30}
      - {series: 'etcd_server_has_leader{job="db", instance="a"}', values: 1x30}
      - {series: 'etcd_server_is_leader{job="db", instance="a"}', values: 1x30}
      - {series: 'etcd_server_id{job="db", instance="a", server_id="a1"}', values: 1x30}
      - {series: 'etcd_server_id{job="db", instance="b", server_id="b1"}', values: 1x30}
      - {series: 'etcd_network_peer_received_bytes_total{job="db", instance="a", From="b1"}', values: 0+9x30}
      - {series: 'etcd_server_id{job="db", instance="c", server_id="c1"}', values: 1x30}
      - {series: 'etcd_network_peer_received_bytes_total{job="db", instance="a", From="c1"}', values: 0+9x30}
      - {series: 'etcd_server_id{job="db", instance="d", server_id="d1"}', values: 1x9 stale}
      - {series: 'etcd_network_peer_received_bytes_total{job="db", instance="a", From="d1"}', values: 0+9x9 81x20}
      - {series: 'up{job="db", instance="d"}', values: 1x9 0x20}
      - {series: 'etcd_server_has_leader{job="db", instance="d"}', values: 1x9 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MemberMissing"}', value: 1}

  - name: all targets disappear
    interval: 1m
    input_series:
      - {series: 'up{job="db", instance="a"}', values: 1x9 stale}
      - {series: 'etcd_server_has_leader{job="db", instance="a"}', values: 1x9 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 11m
        exp_samples: []
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="ClusterDown"}', value: 1}
      - expr: *firing
        eval_time: 75m
        exp_samples: []

  - name: a member is cut off from its peers
    interval: 1m
    input_series:
      - {series: 'up{job="db", instance="a"}', values: 1x20}
      - {series: 'etcd_server_has_leader{job="db", instance="a"}', values: 1x20}
      - {series: 'up{job="db", instance="b"}', values: 1x20}
      - {series: 'etcd_server_has_leader{job="db", instance="b"}', values: 1x20}
      - {series: 'up{job="db", instance="c"}', values: 1x20}
      - {series: 'etcd_server_has_leader{job="db", instance="c"}', values: 1x9 0x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 11m
        exp_samples: []
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="NoLeader"}', value: 1}

  - name: writes time out although there is a leader
    interval: 1m
    input_series:
      - {series: 'up{job="db", instance="a"}', values: 1x30}
      - {series: 'etcd_server_has_leader{job="db", instance="a"}', values: 1x30}
      - {series: 'etcd_server_proposals_committed_total{job="db", instance="a"}', values: 7x30}
      - {series: 'etcd_server_proposals_failed_total{job="db", instance="a"}', values: 0x9 1+1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 14m
        exp_samples: []
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="WritesFail"}', value: 1}

  - name: one failed write on an idle cluster is silent
    interval: 1m
    input_series:
      - {series: 'up{job="db", instance="a"}', values: 1x30}
      - {series: 'etcd_server_has_leader{job="db", instance="a"}', values: 1x30}
      - {series: 'etcd_server_proposals_committed_total{job="db", instance="a"}', values: 7x30}
      - {series: 'etcd_server_proposals_failed_total{job="db", instance="a"}', values: 0x9 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples: []

  - name: a CA ends before its certificates
    interval: 1m
    input_series:
      - {series: 'quorate_tls_certificate_not_after_seconds{job="db", instance="a", door="peer"}', values: 432000x61}
      - {series: 'quorate_tls_certificate_not_after_seconds{job="db", instance="b", door="peer"}', values: 432000x61}
      - {series: 'quorate_tls_ca_not_after_seconds{job="db", instance="a", door="peer"}', values: 432000x61}
      - {series: 'quorate_tls_ca_not_after_seconds{job="db", instance="b", door="peer"}', values: 432000x61}
      - {series: 'quorate_tls_ca_not_after_seconds{job="db", instance="a", door="client"}', values: 2700000x61}
    promql_expr_test:
      - expr: *firing
        eval_time: 59m
        exp_samples: []
      - expr: *firing
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="CaEnds"}', value: 1}

  # Timestamps are relative to the start of the test, so negative ones are in the past.
  - name: everything else that can be wrong
    interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="quorate", cluster="prod", instance="a"}', values: 900x400}
      - {series: 'etcd_server_quota_backend_bytes{job="quorate", cluster="prod", instance="a"}', values: 1000x400}
      - {series: 'node_filesystem_avail_bytes{job="quorate-machines", cluster="prod", instance="a", mountpoint="/var"}', values: 800x400}
      - {series: 'quorate_tls_certificate_not_after_seconds{job="quorate", cluster="prod", instance="a", door="client"}', values: 1200000x400}
      - {series: 'quorate_backup_failures{instance="g"}', values: 3x400}
      - {series: 'quorate_backup_prune_failing{instance="g"}', values: 1x400}
      - {series: 'quorate_backup_corrupt_members{instance="g"}', values: 1x400}
      - {series: 'quorate_backup_last_success_timestamp_seconds{instance="g"}', values: -90000x400}
      - {series: 'quorate_backup_last_proved_timestamp_seconds{instance="g"}', values: -700000x400}
      - {series: 'quorate_backup_recorded_timestamp_seconds{instance="g"}', values: 0x400}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 390m
        exp_samples:
          - {labels: '{alertname="QuotaNear"}', value: 1}
          - {labels: '{alertname="DiskNearlyFull"}', value: 1}
          - {labels: '{alertname="CertificateEnds"}', value: 1}
          - {labels: '{alertname="BackupTooOld"}', value: 1}
          - {labels: '{alertname="BackupFails"}', value: 1}
          - {labels: '{alertname="BackupNotProved"}', value: 1}
          - {labels: '{alertname="ChangesNotRecorded"}', value: 1}
          - {labels: '{alertname="OldBackupsStay"}', value: 1}
          - {labels: '{alertname="MemberCorrupt"}', value: 1}

  - name: a takeover by a standby is silent
    interval: 1m
    input_series:
      - {series: 'quorate_backup_failures{cluster="prod", instance="a"}', values: 0x30}
      - {series: 'quorate_backup_active{cluster="prod", instance="a"}', values: 1x10 0x20}
      - {series: 'quorate_backup_active{cluster="prod", instance="b"}', values: 0x9 1x21}
      - {series: 'quorate_backup_healthy{cluster="prod", instance="a"}', values: 1x8 0x3 1x18}
      - {series: 'quorate_backup_healthy{cluster="prod", instance="b"}', values: 1x9 0 1x20}
      - {series: 'quorate_backup_key_loss{cluster="prod", instance="a"}', values: 0x30}
      - {series: 'quorate_backup_timeline_changed_timestamp_seconds{cluster="prod", instance="a"}', values: -4000x30}
      - {series: 'quorate_backup_notification_failing{cluster="prod", instance="a"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples: []
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []

  - name: several agents, and one fault in each cluster
    interval: 1m
    input_series:
      - {series: 'quorate_backup_failures{cluster="stopped", instance="a"}', values: 0x70}
      - {series: 'quorate_backup_healthy{cluster="stopped", instance="a"}', values: 0x70}
      - {series: 'quorate_backup_healthy{cluster="stopped", instance="b"}', values: 0x70}
      - {series: 'quorate_backup_healthy{cluster="cut-off", instance="a"}', values: 1x70}
      - {series: 'quorate_backup_healthy{cluster="cut-off", instance="b"}', values: 0x70}
      - {series: 'quorate_backup_active{cluster="split", instance="a"}', values: 1x70}
      - {series: 'quorate_backup_active{cluster="split", instance="b"}', values: 1x70}
      - {series: 'quorate_backup_healthy{cluster="wiped", instance="a"}', values: 0x30 1x40}
      - {series: 'quorate_backup_key_loss{cluster="wiped", instance="a"}', values: 1x30 0x40}
      - {series: 'quorate_backup_key_loss{cluster="wiped", instance="b"}', values: 1x30 0x40}
      - {series: 'quorate_backup_timeline_changed_timestamp_seconds{cluster="wiped", instance="a"}', values: 0x70}
      - {series: 'quorate_backup_notification_failing{cluster="mute", instance="a"}', values: 1x70}
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ClusterLostKeys", cluster="wiped"}', value: 1}
          - {labels: '{alertname="NewBackupTimeline", cluster="wiped"}', value: 1}
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ClusterLostKeys", cluster="wiped"}', value: 1}
          - {labels: '{alertname="NewBackupTimeline", cluster="wiped"}', value: 1}
          - {labels: '{alertname="BackupsStopped", cluster="stopped"}', value: 1}
          - {labels: '{alertname="BackupAgentUnhealthy", cluster="cut-off"}', value: 1}
          - {labels: '{alertname="SeveralBackupAgentsActive", cluster="split"}', value: 1}
          - {labels: '{alertname="BackupNotificationsFail", cluster="mute"}', value: 1}
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="BackupsStopped", cluster="stopped"}', value: 1}
          - {labels: '{alertname="BackupAgentUnhealthy", cluster="cut-off"}', value: 1}
          - {labels: '{alertname="SeveralBackupAgentsActive", cluster="split"}', value: 1}
          - {labels: '{alertname="BackupNotificationsFail", cluster="mute"}', value: 1}

  - name: a failed defragmentation alerts once, although the standby repeats it
    interval: 1m
    input_series:
      - {series: 'quorate_backup_defrag_failing{cluster="prod", instance="a"}', values: 0 1}
      - {series: 'quorate_backup_defrag_failing{cluster="prod", instance="b"}', values: 0 1}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="DefragmentationFails"})', eval_time: 0m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="DefragmentationFails"})', eval_time: 1m, exp_samples: [{labels: '{}', value: 1}]}
