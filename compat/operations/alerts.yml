# Tests of the alert rules: `promtool test rules compat/operations/alerts.yml`.
rule_files: [../../docs/monitoring/alerts.yml]
evaluation_interval: 30s
tests:
  - name: all targets are down
    interval: 30s
    input_series:
      - {series: 'up{job="kafka",instance="a"}', values: '1x10 0x40'}
      - {series: 'kraftd_info{job="kafka",instance="a"}', values: '1x10 stale'}
      - {series: 'up{job="kafka",instance="b"}', values: '1x10 0x40'}
      - {series: 'kraftd_info{job="kafka",instance="b"}', values: '1x10 stale'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KraftAllNodesDown",severity="critical"}', value: 1}
          - {labels: '{alertname="KraftNodeDown",severity="warning"}', value: 2}

  - name: a broker hangs, and later waits for its trial
    interval: 30s
    input_series:
      - {series: 'kraftd_sick_brokers{job="kafka",verdict="hung"}', values: '1x10 0x20'}
      - {series: 'kraftd_sick_brokers{job="kafka",verdict="listed"}', values: '0x10 1x20'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="KraftBrokerSick",severity="critical"}', value: 1}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="KraftBrokerSuspect",severity="warning"}', value: 1}

  - name: only a problem without its own alert fires the general one
    interval: 30s
    input_series:
      - {series: 'kraftd_findings{job="kafka",check="metadata-lost",severity="critical"}', values: '1x20'}
      - {series: 'kraftd_findings{job="kafka",check="broker-down",severity="degraded"}', values: '1x20'}
      - {series: 'kraftd_findings{job="kafka",check="few-voters",severity="advice"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname, check) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="KraftOutage",check="metadata-lost"}', value: 1}

  - name: all pods are deleted
    interval: 30s
    input_series:
      - {series: 'up{job="kafka",instance="a"}', values: '1x10 stale'}
      - {series: 'kraftd_info{job="kafka",instance="a"}', values: '1x10 stale'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KraftAllNodesDown",severity="critical"}', value: 1}

  - name: one of two pods is deleted
    interval: 30s
    input_series:
      - {series: 'kraftd_info{job="kafka",instance="a"}', values: '1x10 stale'}
      - {series: 'kraftd_info{job="kafka",instance="b"}', values: '1x50'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: all pods were replaced
    interval: 30s
    input_series:
      - {series: 'kraftd_info{job="kafka",instance="a"}', values: '1x10 stale'}
      - {series: 'kraftd_info{job="kafka",instance="b"}', values: '_x11 1x40'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: a job without kraftd is down
    interval: 30s
    input_series:
      - {series: 'up{job="kafka",instance="a"}', values: '1x10 0x40'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: only an observer is left
    interval: 30s
    input_series:
      - {series: 'kraftd_info{job="kafka",instance="a"}', values: '1x10 stale'}
      - {series: 'kraftd_info{job="kafka",instance="b",mode="observer"}', values: '1x50'}
      - {series: 'kafka_server_raftmetrics_current_leader{job="kafka",instance="b"}', values: '1x10 -1x40'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KraftNoLeader",severity="critical"}', value: 1}

  - name: leaders come and go without a commit
    interval: 30s
    input_series:
      - {series: 'kafka_server_raftmetrics_current_leader{job="kafka",instance="a"}', values: '1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1 1 -1'}
      - {series: 'kraftd_commits_stalled{job="kafka",instance="a"}', values: '1x50'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KraftCommitsStalled",severity="critical"}', value: 1}

  - name: one node is cut off
    interval: 30s
    input_series:
      - {series: 'kraftd_commits_stalled{job="kafka",instance="a"}', values: '1x50'}
      - {series: 'kraftd_commits_stalled{job="kafka",instance="b"}', values: '0x50'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: a certificate of one day has 8 hours left, one of a year 15 days
    interval: 30s
    input_series:
      - {series: 'kraftd_certificate_expiry_seconds{job="kafka",instance="a"}', values: '28800x50'}
      - {series: 'kraftd_certificate_lifetime_seconds{job="kafka",instance="a"}', values: '86400x50'}
      - {series: 'kraftd_certificate_expiry_seconds{job="kafka",instance="b"}', values: '1296000x50'}
      - {series: 'kraftd_certificate_lifetime_seconds{job="kafka",instance="b"}', values: '31536000x50'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: a certificate of one day has 4 hours left, one of a year 13 days
    interval: 30s
    input_series:
      - {series: 'kraftd_certificate_expiry_seconds{job="kafka",instance="a"}', values: '14400x50'}
      - {series: 'kraftd_certificate_lifetime_seconds{job="kafka",instance="a"}', values: '86400x50'}
      - {series: 'kraftd_certificate_expiry_seconds{job="kafka",instance="b"}', values: '1123200x50'}
      - {series: 'kraftd_certificate_lifetime_seconds{job="kafka",instance="b"}', values: '31536000x50'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KraftCertificateExpires",severity="warning"}', value: 2}

  - name: outdated credentials have their own alert
    interval: 30s
    input_series:
      - {series: 'kraftd_findings{job="kafka",check="credentials-outdated",severity="degraded"}', values: '1x10'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="KraftCredentialsOutdated",severity="warning"}', value: 1}

  - name: a rescue is no unclean election
    interval: 30s
    input_series:
      - {series: 'kraftd_rescued_partitions_total{job="kafka"}', values: '0x10 3x10'}
      - {series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="kafka"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="KraftPartitionRescued",severity="info"}', value: 1}

  - name: a possible loss alerts without an unclean election
    interval: 30s
    input_series:
      - {series: 'kraftd_culprits{job="kafka",check="possible-loss",topic="orders"}', values: '1x10'}
    promql_expr_test:
      - expr: count by (alertname, topic) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="KraftPossibleLoss",topic="orders"}', value: 1}

  - name: alerts name the broker and the topic once, whichever node reports them
    interval: 30s
    input_series:
      - {series: 'kraftd_partitions{job="kafka",instance="a",state="underMinIsr"}', values: '3x20'}
      - {series: 'kraftd_culprits{job="kafka",instance="a",check="broker-down",broker="2",topic="orders",state="underMinIsr"}', values: '1x20'}
      - {series: 'kraftd_culprits{job="kafka",instance="b",check="broker-down",broker="2",topic="orders",state="underMinIsr"}', values: '1x20'}
      - {series: 'kraftd_culprits{job="other",instance="c",check="broker-down",broker="7",topic="x",state="underMinIsr"}', values: '1x20'}
      - {series: 'kraftd_culprits{job="kafka",instance="a",check="disk-filling",broker="1",topic="clicks"}', values: '1x20'}
      - {series: 'kraftd_broker_disk_full_seconds{job="kafka",instance="a",broker="1"}', values: '600x20'}
    alert_rule_test:
      - alertname: KraftPartitionsBelowMinIsr
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: kafka, severity: critical}
            exp_annotations:
              runbook: docs/guide/alerts.md#kraftpartitionsbelowminisr
              summary: 3 partitions of kafka are below min.insync.replicas
              description: 'Writes with acks=all fail. `kraftd status` lists the partitions.  Cause: broker 2 topic orders;'
      - alertname: KraftDiskSoonFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: kafka, broker: "1", severity: critical}
            exp_annotations:
              runbook: docs/guide/alerts.md#kraftdisksoonfull
              summary: A disk of broker 1 of kafka will be full in 10m 0s
              description: 'The broker will then stop. `kraftd status` shows what uses the space.  Cause: broker 1 topic clicks;'

  - name: each outage has its alert, and a broker that was slow for a moment has none
    interval: 30s
    input_series:
      - {series: 'kraftd_culprits{job="kafka",check="broker-slow",broker="1"}', values: '1x80'}
      - {series: 'kraftd_culprits{job="kafka",check="broker-slow",broker="2"}', values: '_x66 1 1 stale'}
      - {series: 'kraftd_culprits{job="kafka",check="disk-high",broker="1"}', values: '1x80'}
      - {series: 'kraftd_culprits{job="kafka",check="producer-flood",broker="1"}', values: '1x80'}
      - {series: 'kraftd_culprits{job="kafka",check="replica-stuck",broker="3"}', values: '1x80'}
      - {series: 'kraftd_culprits{job="kafka",check="partition-emptied",topic="logs"}', values: '1x80'}
      - {series: 'kraftd_findings{job="kafka",check="reassignment-stuck"}', values: '1x80'}
      - {series: 'kraftd_findings{job="kafka",check="shared-id"}', values: '1x80'}
      - {series: 'kraftd_unmeasured_brokers{job="kafka"}', values: '1x80'}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{value: 8}]

  - name: an unexplained difference of a rehearsal fires only while a Java controller leads
    interval: 30s
    input_series:
      - {series: 'kraftd_rehearsed_records_total{job="java",result="different"}', values: '0x10 1x30'}
      - {series: 'kraftd_info{job="java",instance="voter",mode="controller"}', values: '1x40'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="java",instance="voter"}', values: '0x40'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="java",instance="jvm"}', values: '1x40'}
      - {series: 'kraftd_rehearsed_records_total{job="known",result="known"}', values: '0x10 1x30'}
      - {series: 'kraftd_rehearsed_records_total{job="kraftd",result="unexplained"}', values: '0x10 1x30'}
      - {series: 'kraftd_info{job="kraftd",instance="voter",mode="controller"}', values: '1x40'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="kraftd",instance="voter"}', values: '0x8 1x4 0x27'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="KraftRehearsalDiffers",alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{job="java"}', value: 1}]
