# Alert rules for Prometheus. Give each cluster its own job, with "rlstore" in its name.
groups:
  - name: rlstore
    rules:
      - alert: RlstoreShardHasNoLeader
        expr: >-
          sum by (job, namespace, shard) (rlstore_shard_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Shard {{ $labels.shard }} has no leader, so its requests fail."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreshardhasnoleader

      # A deleted or pending pod is no target, so it has no "up". The second part finds it: no node reaches it, and the
      # cluster has more members than targets. A node that was removed from the cluster is no member.
      - alert: RlstoreNodeDown
        expr: >-
          up{job=~".*rlstore.*", job!~".*-edge"} == 0
          or (
            max by (job, namespace, instance) (label_replace(max by (job, namespace, peer) (rlstore_peer_reachable), "instance", "$1", "peer", "(.*)")) == 0
            and on (job, namespace)
            max by (job, namespace) (count by (job, namespace, instance) (rlstore_peer_reachable)) + 1 > count by (job, namespace) (up)
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus can't scrape {{ $labels.instance }}. Run 'rlstore status', using the root token if necessary."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorenodedown

      # This ends after an hour, because a cluster that was stopped on purpose looks the same.
      - alert: RlstoreClusterMissing
        expr: >-
          count by (job, namespace) (last_over_time(up{job=~".*rlstore.*", job!~".*-edge"}[1h]))
          unless count by (job, namespace) (up)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus no longer finds any node of this cluster."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreclustermissing

      - alert: RlstoreRepairNeeded
        expr: >-
          max by (job, namespace, peer) (rlstore_repair_needed) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.peer }} has lost its data or is unresponsive, and the cluster won't repair it automatically."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorerepairneeded

      - alert: RlstoreDataMayBeLost
        expr: >-
          max by (job, namespace) (rlstore_backup_of_other_cluster) == 1
        labels: {severity: critical}
        annotations:
          summary: "This cluster is new, but found another cluster's backups. It may have lost all its data."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoredatamaybelost

      - alert: RlstoreBackupOverdue
        expr: >-
          rlstore_backup_overdue == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Backups on {{ $labels.instance }} are failing or late."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorebackupoverdue

      - alert: RlstoreEdgeDown
        expr: >-
          up{job=~".*rlstore.*", job=~".*-edge"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus can't reach the edge {{ $labels.instance }}."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreedgedown

      # The application's own 5xx responses are no failures of the edge, and a flood of denials must not hide any.
      - alert: RlstoreProxyFails
        expr: >-
          sum by (job, namespace, instance) (rate(rlstore_proxy_responses_total{class="5xx", source="edge"}[2m]))
          > 0.05 * sum by (job, namespace, instance) (rate(rlstore_proxy_responses_total{class!="4xx"}[2m]))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The edge {{ $labels.instance }} fails more than 5% of its visitors' requests."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreproxyfails

      - alert: RlstoreNodeCutOff
        expr: >-
          min by (job, namespace, peer) (rlstore_peer_reachable) == 0
          or max by (job, namespace, peer) (rlstore_peer_check_failed) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Other nodes can't reach {{ $labels.peer }}."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorenodecutoff

      # An upgrade, its rollback and a second attempt are three restarts.
      - alert: RlstoreNodeKeepsRestarting
        expr: >-
          changes(process_start_time_seconds{job=~".*rlstore.*", job!~".*-edge"}[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has restarted more than three times in 15 minutes."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorenodekeepsrestarting

      - alert: RlstoreClockWrong
        expr: >-
          abs(rlstore_clock_offset_seconds) > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock on {{ $labels.instance }} differs from the majority of nodes by more than 2 s."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreclockwrong

      - alert: RlstoreTakesFail
        expr: >-
          sum by (job, namespace) (rate(rlstore_operations_failed_total{code=~"no-leader|overloaded|outcome-unknown|disk-full|internal"}[2m])) > 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Takes have been failing for five minutes."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoretakesfail

      # One mistyped command leaves the window before the alert fires.
      - alert: RlstoreUnknownPolicy
        expr: >-
          sum by (job, namespace) (rate(rlstore_operations_failed_total{code="unknown-policy"}[3m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Takes keep failing because their policy doesn't exist. Run 'rlstore status' to see which policy."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreunknownpolicy

      - alert: RlstoreLeadersKeepChanging
        expr: >-
          sum by (job, namespace, shard) (increase(rlstore_leadership_changes_total[15m])) > 20
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.shard }} changed its leader more than ten times in 15 minutes."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreleaderskeepchanging

      - alert: RlstoreNodeBehind
        expr: >-
          max by (job, namespace, instance) (rlstore_shard_behind) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is lagging behind its shard leaders, so it doesn't count as a spare."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorenodebehind

      # A spike of a few seconds stays below this share.
      - alert: RlstoreOverloaded
        expr: >-
          max by (job, namespace, instance) (rate(rlstore_overloaded_seconds_total[3m])) > 0.2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is short of CPU, so requests are delayed or fail."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreoverloaded

      - alert: RlstoreDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, namespace, instance, le) (rate(rlstore_log_write_seconds_bucket[5m]))) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Writes on {{ $labels.instance }} take more than 50 ms."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorediskslow

      - alert: RlstoreDiskFillingUp
        expr: >-
          rlstore_disk_free_bytes / rlstore_disk_size_bytes < 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk on {{ $labels.instance }} is more than 80% full."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorediskfillingup

      - alert: RlstoreDataDamaged
        expr: >-
          sum by (job, namespace, instance) (rlstore_shard_repairs_total > 0 or rlstore_shard_damaged_snapshots_total > 0 or rlstore_bucket_resets_total > 0)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found damaged data."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoredatadamaged

      - alert: RlstoreMemoryFillingUp
        expr: >-
          max by (job, namespace) (rlstore_capacity_used_ratio{resource="bucket_memory"}) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A policy has used 80% of its share of bucket-memory. Run 'rlstore status' to see which policy."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorememoryfillingup

      - alert: RlstoreTooManyKeys
        expr: >-
          sum by (job, namespace, policy) (rate(rlstore_decisions_total{source="overflow"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "New keys of policy {{ $labels.policy }} share overflow buckets."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoretoomanykeys

      - alert: RlstoreWebhookBacklog
        expr: >-
          max by (job, namespace) (max_over_time(rlstore_shard_webhook_backlog_seconds[2m])) > 300
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Webhook deliveries have been pending for more than 5 minutes."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorewebhookbacklog

      - alert: RlstoreWebhooksDropped
        expr: >-
          max by (job, namespace) (max_over_time(rlstore_shard_webhook_dropped[2m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Some warnings were dropped and will never reach the webhook receiver."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorewebhooksdropped

      - alert: RlstoreCallerRejected
        expr: >-
          sum by (job, namespace) (rate(rlstore_operations_failed_total{code="too-many-requests"}[5m])
          or rate(rlstore_http_requests_rejected_total[5m]) + rate(rlstore_http_connections_refused_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A caller has used up its share of the cluster."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorecallerrejected

      # One mistyped command leaves the window before the alert fires.
      - alert: RlstoreRedisCommandsRefused
        expr: >-
          sum by (job, namespace) (increase(rlstore_redis_commands_refused_total[10m])) > 0
        for: 12m
        labels: {severity: warning}
        annotations:
          summary: "The Redis port keeps rejecting commands, so a caller's limits may not be enforced."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorerediscommandsrefused

      - alert: RlstoreAccessTokenExpiring
        expr: >-
          max by (job, namespace) (rlstore_access_tokens_expiring) > 0
        labels: {severity: warning}
        annotations:
          summary: "An access token that is still in use expires soon. Run 'rlstore auth status' to see which token."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreaccesstokenexpiring

      - alert: RlstoreAccessRejected
        expr: >-
          sum by (job, namespace) (rate(rlstore_access_rejected_total[3m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests keep failing access token checks. 'rlstore auth status' lists them."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreaccessrejected

      - alert: RlstoreCertificateExpiring
        expr: >-
          min by (job, namespace, instance) (rlstore_certificate_warning_timestamp_seconds
          or rlstore_certificate_expiry_timestamp_seconds - 14 * 86400) < time()
        labels: {severity: warning}
        annotations:
          summary: "A certificate on {{ $labels.instance }} expires within 14 days."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorecertificateexpiring

      - alert: RlstoreCertificateBroken
        expr: >-
          rlstore_certificates_broken == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't use its new certificate."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorecertificatebroken

      - alert: RlstoreAuditLogIncomplete
        expr: >-
          increase(rlstore_audit_errors_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't write its audit log."
          runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreauditlogincomplete
