# Alerts for Quorate and etcd, under any job name. They need no other rules. Targets with the same `job`, `cluster` and `namespace`
# labels are one cluster. Each summary says what to do, and `runbook` points to a section of Quorate's documentation.
groups:
  - name: quorate-cluster
    rules:
      # `up` for the targets that are members. A job may have other programs too, so a target that is down counts only if it has been
      # seen as a member, or is in the job `quorate`. A program that contains etcd but does not run it has a quota of 0.
      - record: quorate:target_up
        expr: |
          max by (job, cluster, namespace, instance) (
            up and (etcd_server_has_leader unless etcd_server_quota_backend_bytes == 0)
            or up == 0 and on (job, cluster, namespace, instance) last_over_time(quorate:target_up[1d])
            or up{job="quorate"}
          )

      # The members as their leader sees them: 1 for itself and those that it hears from, 0 for those that it fails to send to.
      # Unlike the targets, this includes a pod without an address, and excludes a member that was removed.
      - record: quorate:peer_up
        expr: |
          group by (job, cluster, namespace, server_id) (
            etcd_server_id and ignoring (server_id) etcd_server_is_leader == 1
            or label_replace(
              irate(etcd_network_peer_received_bytes_total{From!="0"}[5m]) > 0 and ignoring (From) etcd_server_is_leader == 1,
              "server_id", "$1", "From", "(.*)"
            )
          )
          or 0 * group by (job, cluster, namespace, server_id) (
            label_replace(
              irate(etcd_network_peer_sent_failures_total[5m]) > 0 and ignoring (To) etcd_server_is_leader == 1,
              "server_id", "$1", "To", "(.*)"
            )
          )

      # Only a member itself reports whether it votes, so its last report is kept for as long as the leader knows it.
      - record: quorate:is_learner
        expr: |
          group by (job, cluster, namespace, server_id) (etcd_server_id and ignoring (server_id) etcd_server_is_learner == 1)
          or 0 * group by (job, cluster, namespace, server_id) (etcd_server_id)
          or last_over_time(quorate:is_learner[1d]) and quorate:peer_up

      # The voters as their leader sees them or, if no leader is scraped, as Prometheus does.
      - record: quorate:voter_up
        expr: |
          quorate:peer_up and quorate:is_learner == 0
          or quorate:target_up
            unless on (job, cluster, namespace) quorate:peer_up
            unless on (job, cluster, namespace, instance) last_over_time(etcd_server_is_learner[1d]) == 1

      - alert: QuorumLost
        expr: max by (job, cluster, namespace) (etcd_server_has_leader and on (job, cluster, namespace, instance) quorate:target_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Run quorate doctor, and start or reconnect the members of {{ or $labels.cluster $labels.job }}. No member that Prometheus reaches has a leader, so writes fail.
          runbook: docs/alerts.md#the-cluster-is-down

      # If the targets themselves disappear, this fires for an hour, because the cluster may have been deleted on purpose.
      - alert: ClusterDown
        expr: |
          group by (job, cluster, namespace) (last_over_time(quorate:target_up[1h]))
          unless on (job, cluster, namespace) quorate:target_up == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Run quorate doctor on a host of {{ or $labels.cluster $labels.job }}. Prometheus reaches none of its members, so they are all down or cut off from it.
          runbook: docs/alerts.md#the-cluster-is-down

      - alert: NoLeader
        expr: |
          etcd_server_has_leader == 0 and on (job, cluster, namespace, instance) quorate:target_up
          and on (job, cluster, namespace) etcd_server_has_leader == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Run quorate doctor, and check the peer connections of {{ $labels.instance }}. It has no leader although other members do, so its clients' requests fail.
          runbook: docs/alerts.md#members-are-down

      # The leader's view is used only where no target is down, so that a member is not reported twice.
      - alert: MemberMissing
        expr: |
          quorate:target_up == 0
          or quorate:peer_up == 0 unless on (job, cluster, namespace) quorate:target_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Start or replace the member {{ or $labels.instance $labels.server_id }} of {{ or $labels.cluster $labels.job }}, which does not respond. If it was removed from the cluster, remove its Prometheus target too.
          runbook: docs/alerts.md#members-are-down

      # A voter counts as up for two more minutes, so that the outages of a rolling restart do not add up. A single-node cluster never
      # has fault tolerance, and is excluded. The last line keeps the alert from resolving when the quorum is lost.
      - alert: QuorumAtRisk
        expr: |
          count by (job, cluster, namespace) (quorate:voter_up) > 1
          and sum by (job, cluster, namespace) (max_over_time(quorate:voter_up[2m]) and quorate:voter_up)
            <= floor(count by (job, cluster, namespace) (quorate:voter_up) / 2) + 1
          or max by (job, cluster, namespace) (etcd_server_has_leader and on (job, cluster, namespace, instance) quorate:target_up) == 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: Restart or replace the failed members of {{ or $labels.cluster $labels.job }}. It has no fault tolerance left.
          runbook: docs/alerts.md#members-are-down

      # Writes that time out, and writes that an alarm rejects, compared with those that commit. An election fails a few.
      - alert: WritesFail
        expr: |
          sum by (job, cluster, namespace) (
            rate(etcd_server_proposals_failed_total[3m])
            or rate(grpc_server_handled_total{grpc_service="etcdserverpb.KV", grpc_method=~"Put|Txn", grpc_code=~"ResourceExhausted|DataLoss"}[3m])
          ) > 0.1 * max by (job, cluster, namespace) (rate(etcd_server_proposals_committed_total[3m]))
          and on (job, cluster, namespace) etcd_server_has_leader == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Run quorate doctor. {{ or $labels.cluster $labels.job }} has a leader, but many of its writes time out or are rejected.
          runbook: docs/alerts.md#writes-fail

      - alert: QuotaNear
        expr: etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Delete unneeded keys, compact and defragment {{ $labels.instance }}, or raise its quota. The database is above 80% of the quota, and writes fail at 100%.
          runbook: docs/alerts.md#the-database-is-nearly-full

      # Defragmentation needs room for a second copy of the database.
      - alert: DiskNearlyFull
        expr: |
          min by (cluster, instance) (
            node_filesystem_avail_bytes{job="quorate-machines", mountpoint=~"/|/var|/var/lib|/var/lib/(etcd|quorate).*"}
          ) < on (cluster) group_left () max by (cluster) (etcd_mvcc_db_total_size_in_bytes)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Free up disk space on {{ $labels.instance }}. Less is available than the size of the database, and a member stops when its disk is full.
          runbook: docs/alerts.md#the-disk-is-nearly-full

      # etcd lacks this metric. It includes the CA's expiry, which a renewed certificate would not change.
      - alert: CertificateEnds
        expr: |
          quorate_tls_certificate_not_after_seconds - time() < 14 * 86400
          unless quorate_tls_certificate_not_after_seconds == quorate_tls_ca_not_after_seconds
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Renew the {{ $labels.door }} certificate of {{ $labels.instance }}, which expires in less than 14 days. No restart is needed.
          runbook: docs/alerts.md#certificates-expire

      # For etcd, the backup agent provides this metric.
      - alert: CaEnds
        expr: min by (job, cluster, namespace, door) (quorate_tls_ca_not_after_seconds) - time() < 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Rotate the {{ $labels.door }} CA of {{ or $labels.cluster $labels.job }}, which expires in less than 30 days. Every certificate that it has signed ends with it.
          runbook: docs/alerts.md#certificates-expire

  - name: quorate-backup
    rules:
      # 26 hours suits daily backups. Lower the threshold if backups run more often.
      - alert: BackupTooOld
        expr: time() - quorate_backup_last_success_timestamp_seconds > 26 * 3600
        labels: {severity: critical}
        annotations:
          summary: Read the log of the backup agent on {{ $labels.instance }}. The newest backup is more than 26 hours old.
          runbook: docs/alerts.md#backups-fail

      - alert: BackupFails
        expr: quorate_backup_failures >= 3
        labels: {severity: warning}
        annotations:
          summary: Run quorate backup status on {{ $labels.instance }}. The last {{ $value }} backups have failed.
          runbook: docs/alerts.md#backups-fail

      # A standby is healthy only while the active agent is. A key loss has its own alert.
      - alert: BackupsStopped
        expr: max by (cluster) (quorate_backup_healthy) == 0 unless max by (cluster) (quorate_backup_key_loss) == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Read the reason at /health on the backup agents of {{ $labels.cluster }}. Backups have stopped, are incomplete, or fail their restore drill.
          runbook: docs/alerts.md#backups-fail

      - alert: BackupAgentUnhealthy
        expr: quorate_backup_healthy == 0 and on (cluster) max by (cluster) (quorate_backup_healthy) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Read the reason at /health on {{ $labels.instance }}. Another agent is taking backups, but this one cannot take over if that agent fails.
          runbook: docs/alerts.md#backups-fail

      - alert: SeveralBackupAgentsActive
        expr: sum by (cluster) (quorate_backup_active) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Check that the backup agents of {{ $labels.cluster }} share a store, and read lease_error in their status files. They are duplicating work.
          runbook: docs/alerts.md#an-agent-needs-attention

      - alert: ClusterLostKeys
        expr: max by (cluster) (quorate_backup_key_loss) == 1
        labels: {severity: critical}
        annotations:
          summary: Run quorate backup status, then restore the keys or acknowledge the loss with unpin. {{ $labels.cluster }} has lost most of its keys.
          runbook: docs/alerts.md#the-cluster-has-lost-keys

      - alert: NewBackupTimeline
        expr: time() - max by (cluster) (quorate_backup_timeline_changed_timestamp_seconds) < 3600
        labels: {severity: warning}
        annotations:
          summary: Check whether {{ $labels.cluster }} was restored or wiped on purpose. The agent cannot confirm that its data continues the earlier backups.
          runbook: docs/alerts.md#a-new-timeline-has-started

      - alert: BackupNotificationsFail
        expr: quorate_backup_notification_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Read last_notification_error in the status file on {{ $labels.instance }}. A notification was not delivered.
          runbook: docs/alerts.md#an-agent-needs-attention

      - alert: BackupAgentGone
        expr: absent(quorate_backup_failures)
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: Start quorate-backup-agent. Prometheus cannot scrape any agent, so backups may have stopped.
          runbook: docs/alerts.md#an-agent-needs-attention

      # Assumes `--drill-schedule @weekly`. Without drills the metric is absent, so the alert never fires.
      - alert: BackupNotProved
        expr: time() - quorate_backup_last_proved_timestamp_seconds > 8 * 86400
        labels: {severity: warning}
        annotations:
          summary: Run quorate backup drill. No restore drill has passed for more than 8 days.
          runbook: docs/alerts.md#drills-fail

      - alert: DrillFails
        expr: quorate_backup_drill_failing == 1
        labels: {severity: warning}
        annotations:
          summary: Run quorate backup drill on {{ $labels.instance }}. The last restore drill failed, so the backup may not be restorable.
          runbook: docs/alerts.md#drills-fail

      - alert: DefragmentationFails
        expr: max by (cluster) (quorate_backup_defrag_failing) == 1
        labels: {severity: warning}
        annotations:
          summary: Run quorate backup status for the reason. The last scheduled defragmentation of {{ $labels.cluster }} failed.
          runbook: docs/alerts.md#defragmentation-fails

      - alert: ChangesNotRecorded
        expr: time() - quorate_backup_recorded_timestamp_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Run quorate backup status on {{ $labels.instance }}. No changes have been recorded for more than 5 minutes.
          runbook: docs/alerts.md#backups-fail

      - alert: OldBackupsStay
        expr: quorate_backup_prune_failing == 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: Grant the agent on {{ $labels.instance }} permission to delete, or remove its retention rules. Pruning has been failing for 6 hours.
          runbook: docs/alerts.md#backups-fail

      - alert: MemberCorrupt
        expr: quorate_backup_corrupt_members > 0
        labels: {severity: critical}
        annotations:
          summary: Run quorate doctor to find the member, then repair it. A backup found a member whose data differs from the majority's.
          runbook: docs/alerts.md#a-member-has-different-data
