# Run with: promtool test rules alerts_test.yaml
# In each test, all is well for 30 minutes, and then something goes wrong.
rule_files: [alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'rlstore_shard_leader{job="rlstore",instance="n1",shard="1"}', values: 1x30 0x60}
    alert_rule_test:
      - {alertname: RlstoreShardHasNoLeader, eval_time: 30m}
      - alertname: RlstoreShardHasNoLeader
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, job: rlstore, shard: 1}
            exp_annotations:
              summary: Shard 1 has no leader, so its requests fail.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreshardhasnoleader

  - interval: 1m
    input_series:
      - {series: 'up{job="rlstore",instance="n1"}', values: 1x30 0x60}
      - {series: 'up{job="rlstore-edge",instance="e1"}', values: 1x30 0x60}
    alert_rule_test:
      - {alertname: RlstoreEdgeDown, eval_time: 30m}
      - alertname: RlstoreEdgeDown
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore-edge, instance: e1}
            exp_annotations:
              summary: Prometheus can't reach the edge e1.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreedgedown
      - {alertname: RlstoreNodeDown, eval_time: 30m}
      - alertname: RlstoreNodeDown
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, job: rlstore, instance: n1}
            exp_annotations:
              summary: Prometheus can't scrape n1. Run 'rlstore status', using the root token if necessary.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorenodedown

  - interval: 1m
    input_series:
      - {series: 'rlstore_peer_reachable{job="rlstore",instance="n1",peer="n2"}', values: 1x30 0x60}
    alert_rule_test:
      - {alertname: RlstoreNodeCutOff, eval_time: 30m}
      - alertname: RlstoreNodeCutOff
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, peer: n2}
            exp_annotations:
              summary: Other nodes can't reach n2.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorenodecutoff

  - interval: 1m
    input_series:
      - {series: 'rlstore_peer_reachable{job="rlstore",instance="n1",peer="n2"}', values: 1x90}
      - {series: 'rlstore_peer_check_failed{job="rlstore",instance="n1",peer="n2"}', values: 0x30 1x60}
    alert_rule_test:
      - {alertname: RlstoreNodeCutOff, eval_time: 30m}
      - alertname: RlstoreNodeCutOff
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, peer: n2}
            exp_annotations:
              summary: Other nodes can't reach n2.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorenodecutoff

  - interval: 1m
    input_series:
      - {series: 'rlstore_operations_failed_total{job="rlstore",instance="n1",code="overloaded"}', values: 0x30 60+60x60}
      - {series: 'rlstore_operations_failed_total{job="rlstore",instance="n1",code="unknown-policy"}', values: 0+600x90}
    alert_rule_test:
      - {alertname: RlstoreTakesFail, eval_time: 30m}
      - alertname: RlstoreTakesFail
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, job: rlstore}
            exp_annotations:
              summary: Takes have been failing for five minutes.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoretakesfail

  # A spike of ten seconds after 10 minutes, and a flood from 30 to 50.
  - interval: 1m
    input_series:
      - {series: 'rlstore_overloaded_seconds_total{job="rlstore",instance="n1"}', values: 0x9 10x20 70+60x19 1210x20}
    alert_rule_test:
      - {alertname: RlstoreOverloaded, eval_time: 12m}
      - {alertname: RlstoreOverloaded, eval_time: 30m}
      - alertname: RlstoreOverloaded
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, instance: n1}
            exp_annotations:
              summary: n1 is short of CPU, so requests are delayed or fail.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreoverloaded
      - {alertname: RlstoreOverloaded, eval_time: 55m}

  # A typo after 10 minutes, and a service without its policy from 30 to 50.
  - interval: 1m
    input_series:
      - {series: 'rlstore_operations_failed_total{job="rlstore",instance="n1",code="unknown-policy"}', values: 0x9 1x20 61+60x19 1201x20}
    alert_rule_test:
      - {alertname: RlstoreUnknownPolicy, eval_time: 16m}
      - {alertname: RlstoreUnknownPolicy, eval_time: 30m}
      - alertname: RlstoreUnknownPolicy
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore}
            exp_annotations:
              summary: Takes keep failing because their policy doesn't exist. Run 'rlstore status' to see which policy.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreunknownpolicy
      - {alertname: RlstoreUnknownPolicy, eval_time: 54m}

  - interval: 1m
    input_series:
      - {series: 'rlstore_leadership_changes_total{job="rlstore",instance="n1",shard="1"}', values: 0x20 8x9 10+4x60}
    alert_rule_test:
      - {alertname: RlstoreLeadersKeepChanging, eval_time: 30m}
      - alertname: RlstoreLeadersKeepChanging
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, shard: 1}
            exp_annotations:
              summary: Shard 1 changed its leader more than ten times in 15 minutes.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreleaderskeepchanging

  - interval: 1m
    input_series:
      - {series: 'rlstore_shard_behind{job="rlstore",instance="n1",shard="1"}', values: 0x20 1x2 0x10 1x30}
    alert_rule_test:
      - {alertname: RlstoreNodeBehind, eval_time: 23m}
      - alertname: RlstoreNodeBehind
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, instance: n1}
            exp_annotations:
              summary: n1 is lagging behind its shard leaders, so it doesn't count as a spare.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorenodebehind

  - interval: 1m
    input_series:
      - {series: 'rlstore_log_write_seconds_bucket{job="rlstore",instance="n1",le="0.01"}', values: 0+100x30 3050+50x60}
      - {series: 'rlstore_log_write_seconds_bucket{job="rlstore",instance="n1",le="0.2"}', values: 0+100x90}
      - {series: 'rlstore_log_write_seconds_bucket{job="rlstore",instance="n1",le="+Inf"}', values: 0+100x90}
    alert_rule_test:
      - {alertname: RlstoreDiskSlow, eval_time: 30m}
      - alertname: RlstoreDiskSlow
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, instance: n1}
            exp_annotations:
              summary: Writes on n1 take more than 50 ms.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorediskslow

  - interval: 1m
    input_series:
      - {series: 'rlstore_disk_free_bytes{job="rlstore",instance="n1"}', values: 25x30 15x60}
      - {series: 'rlstore_disk_size_bytes{job="rlstore",instance="n1"}', values: 100x90}
    alert_rule_test:
      - {alertname: RlstoreDiskFillingUp, eval_time: 30m}
      - alertname: RlstoreDiskFillingUp
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, instance: n1}
            exp_annotations:
              summary: The disk on n1 is more than 80% full.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorediskfillingup

  - interval: 1m
    input_series:
      - {series: 'rlstore_shard_repairs_total{job="rlstore",instance="n1",shard="1"}', values: _x31 1x60}
      - {series: 'rlstore_bucket_resets_total{job="rlstore",instance="n1",shard="1"}', values: 0x90}
    alert_rule_test:
      - {alertname: RlstoreDataDamaged, eval_time: 30m}
      - alertname: RlstoreDataDamaged
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, instance: n1}
            exp_annotations:
              summary: n1 found damaged data.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoredatadamaged

  - interval: 1m
    input_series:
      - {series: 'rlstore_decisions_total{job="rlstore",instance="n1",policy="api",source="overflow"}', values: 0x30 1+1x60}
      - {series: 'rlstore_decisions_total{job="rlstore",instance="n1",policy="api",source="store"}', values: 0+9x90}
    alert_rule_test:
      - {alertname: RlstoreTooManyKeys, eval_time: 30m}
      - alertname: RlstoreTooManyKeys
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, policy: api}
            exp_annotations:
              summary: New keys of policy api share overflow buckets.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoretoomanykeys

  - interval: 1m
    input_series:
      - series: 'rlstore_capacity_used_ratio{job="rlstore",instance="n1",resource="bucket_memory"}'
        values: 0.79x30 0.8x30 0.4x30
      - {series: 'rlstore_capacity_used_ratio{job="rlstore",instance="n2",resource="bucket_memory"}', values: 0.5x90}
      - {series: 'rlstore_capacity_used_ratio{job="rlstore",instance="n1",resource="max_keys"}', values: 1x90}
    alert_rule_test:
      - {alertname: RlstoreMemoryFillingUp, eval_time: 30m}
      - alertname: RlstoreMemoryFillingUp
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore}
            exp_annotations:
              summary: A policy has used 80% of its share of bucket-memory. Run 'rlstore status' to see which policy.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorememoryfillingup
      - {alertname: RlstoreMemoryFillingUp, eval_time: 65m}

  - interval: 1m
    input_series:
      - {series: 'rlstore_http_requests_rejected_total{job="rlstore",instance="n1"}', values: 0x30 1+1x60}
      - {series: 'rlstore_http_connections_refused_total{job="rlstore",instance="n1"}', values: 0x90}
    alert_rule_test:
      - {alertname: RlstoreCallerRejected, eval_time: 30m}
      - alertname: RlstoreCallerRejected
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore}
            exp_annotations:
              summary: A caller has used up its share of the cluster.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorecallerrejected

  - interval: 1m
    input_series:
      - {series: 'rlstore_certificate_expiry_timestamp_seconds{job="rlstore",instance="n1"}', values: 1212000x90}
    alert_rule_test:
      - {alertname: RlstoreCertificateExpiring, eval_time: 30m}
      - alertname: RlstoreCertificateExpiring
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, instance: n1}
            exp_annotations:
              summary: A certificate on n1 expires within 14 days.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorecertificateexpiring

  - interval: 1m
    input_series:
      - {series: 'rlstore_certificates_broken{job="rlstore",instance="n1"}', values: 0x30 1x60}
    alert_rule_test:
      - {alertname: RlstoreCertificateBroken, eval_time: 30m}
      - alertname: RlstoreCertificateBroken
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, instance: n1}
            exp_annotations:
              summary: n1 can't use its new certificate.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorecertificatebroken

  - interval: 1m
    input_series:
      - {series: 'rlstore_redis_commands_refused_total{job="rlstore",instance="n1",reason="command"}', values: 0x5 1x85}
      - {series: 'rlstore_redis_commands_refused_total{job="rlstore",instance="n2",reason="script"}', values: 0x30 1+1x60}
    alert_rule_test:
      - {alertname: RlstoreRedisCommandsRefused, eval_time: 14m}
      - {alertname: RlstoreRedisCommandsRefused, eval_time: 19m}
      - alertname: RlstoreRedisCommandsRefused
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore}
            exp_annotations:
              summary: The Redis port keeps rejecting commands, so a caller's limits may not be enforced.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorerediscommandsrefused

  - interval: 1m
    input_series:
      - {series: 'rlstore_audit_errors_total{job="rlstore",instance="n1"}', values: 0x30 1x60}
    alert_rule_test:
      - {alertname: RlstoreAuditLogIncomplete, eval_time: 30m}
      - alertname: RlstoreAuditLogIncomplete
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, instance: n1}
            exp_annotations:
              summary: n1 can't write its audit log.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreauditlogincomplete

  - interval: 1m
    input_series:
      - {series: 'rlstore_shard_webhook_backlog_seconds{job="rlstore",instance="n1",shard="1"}', values: 50x30 60+60x60}
      - {series: 'rlstore_shard_webhook_backlog_seconds{job="rlstore",instance="n2",shard="1"}', values: 0x90}
    alert_rule_test:
      - {alertname: RlstoreWebhookBacklog, eval_time: 30m}
      - alertname: RlstoreWebhookBacklog
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore}
            exp_annotations:
              summary: Webhook deliveries have been pending for more than 5 minutes.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorewebhookbacklog

  - interval: 1m
    input_series:
      - {series: 'rlstore_shard_webhook_dropped{job="rlstore",instance="n1",shard="1"}', values: 0x30 7x60}
      - {series: 'rlstore_shard_webhook_dropped{job="rlstore",instance="n2",shard="1"}', values: 0x90}
    alert_rule_test:
      - {alertname: RlstoreWebhooksDropped, eval_time: 30m}
      - alertname: RlstoreWebhooksDropped
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore}
            exp_annotations:
              summary: Some warnings were dropped and will never reach the webhook receiver.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorewebhooksdropped

  # All pods of one cluster go. Its edge and the cluster in another namespace stay.
  - interval: 1m
    input_series:
      - {series: 'up{job="rlstore",instance="a",namespace="limits"}', values: 1x30 stale}
      - {series: 'up{job="rlstore",instance="b",namespace="other"}', values: 1x120}
      - {series: 'up{job="rlstore-edge",instance="e",namespace="limits"}', values: 1x120}
    alert_rule_test:
      - {alertname: RlstoreClusterMissing, eval_time: 30m}
      - alertname: RlstoreClusterMissing
        eval_time: 34m
        exp_alerts:
          - exp_labels: {severity: critical, job: rlstore, namespace: limits}
            exp_annotations:
              summary: Prometheus no longer finds any node of this cluster.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreclustermissing
      - {alertname: RlstoreClusterMissing, eval_time: 95m}

  # The pod n2 comes back with a new address at 10m, and goes for good at 30m.
  - interval: 1m
    input_series:
      - {series: 'up{job="rlstore",instance="a"}', values: 1x120}
      - {series: 'up{job="rlstore",instance="b"}', values: 1x9 stale}
      - {series: 'up{job="rlstore",instance="c"}', values: _x11 1x19 stale}
      - {series: 'rlstore_peer_reachable{job="rlstore",instance="a",peer="n2"}', values: 1x9 0 1x19 0x90}
    alert_rule_test:
      - {alertname: RlstoreNodeDown, eval_time: 14m}
      - {alertname: RlstoreNodeDown, eval_time: 30m}
      - alertname: RlstoreNodeDown
        eval_time: 34m
        exp_alerts:
          - exp_labels: {severity: critical, job: rlstore, instance: n2}
            exp_annotations:
              summary: Prometheus can't scrape n2. Run 'rlstore status', using the root token if necessary.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorenodedown
      - alertname: RlstoreNodeDown
        eval_time: 120m
        exp_alerts:
          - exp_labels: {severity: critical, job: rlstore, instance: n2}
            exp_annotations:
              summary: Prometheus can't scrape n2. Run 'rlstore status', using the root token if necessary.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorenodedown
      - {alertname: RlstoreClusterMissing, eval_time: 34m}

  # n3 is removed from the cluster before its pod goes.
  - interval: 1m
    input_series:
      - {series: 'up{job="rlstore",instance="a"}', values: 1x90}
      - {series: 'up{job="rlstore",instance="b"}', values: 1x90}
      - {series: 'up{job="rlstore",instance="c"}', values: 1x32 stale}
      - {series: 'rlstore_peer_reachable{job="rlstore",instance="a",peer="n2"}', values: 1x90}
      - {series: 'rlstore_peer_reachable{job="rlstore",instance="a",peer="n3"}', values: 1x30 stale}
    alert_rule_test:
      - {alertname: RlstoreNodeDown, eval_time: 36m}
      - {alertname: RlstoreClusterMissing, eval_time: 36m}

  # A node that is down, and still a target, gives one alert.
  - interval: 1m
    input_series:
      - {series: 'up{job="rlstore",instance="a"}', values: 1x90}
      - {series: 'up{job="rlstore",instance="b"}', values: 1x30 0x60}
      - {series: 'up{job="rlstore",instance="c"}', values: 1x90}
      - {series: 'rlstore_peer_reachable{job="rlstore",instance="c",peer="n2"}', values: 1x30 0x60}
      - {series: 'rlstore_peer_reachable{job="rlstore",instance="a",peer="n2"}', values: 1x30 0x60}
    alert_rule_test:
      - alertname: RlstoreNodeDown
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, job: rlstore, instance: b}
            exp_annotations:
              summary: Prometheus can't scrape b. Run 'rlstore status', using the root token if necessary.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorenodedown

  # A certificate for 7 days.
  - interval: 1m
    input_series:
      - {series: 'rlstore_certificate_expiry_timestamp_seconds{job="rlstore",instance="n1",port="http"}', values: 153600x90}
      - {series: 'rlstore_certificate_warning_timestamp_seconds{job="rlstore",instance="n1",port="http"}', values: 2400x90}
    alert_rule_test:
      - {alertname: RlstoreCertificateExpiring, eval_time: 30m}
      - alertname: RlstoreCertificateExpiring
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, instance: n1}
            exp_annotations:
              summary: A certificate on n1 expires within 14 days.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorecertificateexpiring

  - interval: 1m
    input_series:
      - {series: 'rlstore_backup_overdue{job="rlstore",instance="n1"}', values: 0x30 1x60}
    alert_rule_test:
      - {alertname: RlstoreBackupOverdue, eval_time: 45m}
      - alertname: RlstoreBackupOverdue
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, instance: n1}
            exp_annotations:
              summary: Backups on n1 are failing or late.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorebackupoverdue

  - interval: 1m
    input_series:
      - {series: 'rlstore_backup_of_other_cluster{job="rlstore",instance="n1"}', values: 0x30 1x60}
      - {series: 'rlstore_backup_of_other_cluster{job="rlstore",instance="n2"}', values: 0x30 1x60}
    alert_rule_test:
      - {alertname: RlstoreDataMayBeLost, eval_time: 30m}
      - alertname: RlstoreDataMayBeLost
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: critical, job: rlstore}
            exp_annotations:
              summary: This cluster is new, but found another cluster's backups. It may have lost all its data.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoredatamaybelost

  - interval: 1m
    input_series:
      - {series: 'rlstore_repair_needed{job="rlstore",instance="n1",peer="n3"}', values: 0x30 1x60}
      - {series: 'rlstore_repair_needed{job="rlstore",instance="n2",peer="n3"}', values: 0x30 1x60}
    alert_rule_test:
      - {alertname: RlstoreRepairNeeded, eval_time: 32m}
      - alertname: RlstoreRepairNeeded
        eval_time: 34m
        exp_alerts:
          - exp_labels: {severity: critical, job: rlstore, peer: n3}
            exp_annotations:
              summary: n3 has lost its data or is unresponsive, and the cluster won't repair it automatically.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorerepairneeded

  - interval: 1m
    input_series:
      - {series: 'rlstore_access_tokens_expiring{job="rlstore",instance="n1"}', values: 0x30 1x60}
    alert_rule_test:
      - {alertname: RlstoreAccessTokenExpiring, eval_time: 22m}
      - alertname: RlstoreAccessTokenExpiring
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore}
            exp_annotations:
              summary: "An access token that is still in use expires soon. Run 'rlstore auth status' to see which token."
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreaccesstokenexpiring

  - interval: 1m
    input_series:
      - {series: 'rlstore_access_rejected_total{job="rlstore",instance="n1"}', values: 0x20 9x10 10+60x60}
    alert_rule_test:
      - {alertname: RlstoreAccessRejected, eval_time: 22m}
      - alertname: RlstoreAccessRejected
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore}
            exp_annotations:
              summary: "Requests keep failing access token checks. 'rlstore auth status' lists them."
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreaccessrejected

  # n1 is killed eight times in five minutes. n2 is upgraded, rolled back and upgraded again.
  - interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="rlstore",instance="n1"}', values: 0x30 1840 1915 stale 2030 2100x60}
      - {series: 'process_start_time_seconds{job="rlstore",instance="n2"}', values: 0x30 1840 stale 1950 2030x60}
      - {series: 'process_start_time_seconds{job="other",instance="o1"}', values: 0+60x90}
    alert_rule_test:
      - {alertname: RlstoreNodeKeepsRestarting, eval_time: 30m}
      - alertname: RlstoreNodeKeepsRestarting
        eval_time: 36m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, instance: n1}
            exp_annotations:
              summary: n1 has restarted more than three times in 15 minutes.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstorenodekeepsrestarting
      - {alertname: RlstoreNodeKeepsRestarting, eval_time: 55m}

  - interval: 1m
    input_series:
      - {series: 'rlstore_clock_offset_seconds{job="rlstore",instance="n1"}', values: 0x20 60 0x9 -60x60}
      - {series: 'rlstore_clock_offset_seconds{job="rlstore",instance="n2"}', values: 0.5x90}
    alert_rule_test:
      - {alertname: RlstoreClockWrong, eval_time: 21m}
      - alertname: RlstoreClockWrong
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: rlstore, instance: n1}
            exp_annotations:
              summary: The clock on n1 differs from the majority of nodes by more than 2 s.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreclockwrong

  # e1 loses its application during a flood. On e2, the application returns errors, and the edge fails 1% of requests.
  - interval: 1m
    input_series:
      - {series: 'rlstore_proxy_responses_total{job="rlstore-edge",instance="e1",class="2xx",source="application"}', values: 0+100x30 3000x60}
      - {series: 'rlstore_proxy_responses_total{job="rlstore-edge",instance="e1",class="4xx",source="edge"}', values: 0+100000x90}
      - {series: 'rlstore_proxy_responses_total{job="rlstore-edge",instance="e1",class="5xx",source="edge"}', values: 0x15 50x14 50+100x60}
      - {series: 'rlstore_proxy_responses_total{job="rlstore-edge",instance="e2",class="5xx",source="application"}', values: 0+100x90}
      - {series: 'rlstore_proxy_responses_total{job="rlstore-edge",instance="e2",class="5xx",source="edge"}', values: 0+1x90}
    alert_rule_test:
      - {alertname: RlstoreProxyFails, eval_time: 17m}
      - {alertname: RlstoreProxyFails, eval_time: 22m}
      - alertname: RlstoreProxyFails
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: critical, job: rlstore-edge, instance: e1}
            exp_annotations:
              summary: The edge e1 fails more than 5% of its visitors' requests.
              runbook_url: https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#rlstoreproxyfails
