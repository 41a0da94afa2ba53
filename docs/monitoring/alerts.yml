# Prometheus alert rules for kraftd. They expect one `job` for each Kafka cluster.
groups:
  - name: kraftd
    rules:
      - alert: KraftNoLeader
        expr: max by (job) (kafka_server_raftmetrics_current_leader) < 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: 'The quorum of {{ $labels.job }} has no leader'
          description: Metadata cannot change. `kraftd quorum` names the missing voters.

      - alert: KraftAllNodesDown
        # The targets may be down, or gone from the service discovery.
        expr: (count by (job) (kraftd_info) or 0 * count by (job) (last_over_time(kraftd_info[1d]))) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'No kraftd node of {{ $labels.job }} responds'
          description: The quorum may be down, and no other alert can fire. Start the controllers.

      - alert: KraftCommitsStalled
        expr: min by (job) (kraftd_commits_stalled) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The quorum of {{ $labels.job }} commits nothing'
          description: Metadata cannot change. Check the logins between the voters, and their disks.

      - alert: KraftVoterOutOfSync
        expr: min by (job, voter) (kraftd_voter_in_sync) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'Voter {{ $labels.voter }} of {{ $labels.job }} is silent or lags'
          description: Do not restart another voter. `kraftd quorum` shows the cause.

      - alert: KraftFrequentElections
        expr: max by (job) (changes(kafka_server_raftmetrics_current_epoch[15m])) > 6
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The epoch of {{ $labels.job }} changed {{ $value }} times in 15 minutes'
          description: Check the network and the disks of the voters. The logs give each reason.

      - alert: KraftSlowCommits
        expr: kafka_server_raftmetrics_commit_latency_avg > 500
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Commits on {{ $labels.instance }} take {{ $value | humanize }} ms'
          description: Check the fsync latency of the voters and the network between them.

      - alert: KraftNodeDown
        expr: (up and on (job, instance) last_over_time(kraftd_info[1d])) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'Prometheus cannot scrape {{ $labels.instance }}'
          description: Check the process and its HTTP listener.

      - alert: KraftNodeNotReady
        expr: kraftd_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is not ready'
          description: Its /readyz gives the reason.

      - alert: KraftMetadataErrors
        expr: increase(kafka_controller_kafkacontroller_metadataerrorcount[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} found invalid metadata records'
          description: Its log names them.

      - alert: KraftViewIncomplete
        expr: kraftd_view_incomplete == 1
        labels: {severity: warning}
        annotations:
          summary: 'Observer {{ $labels.instance }} cannot interpret all metadata'
          description: Upgrade kraftd to a version that supports the cluster's Kafka release.

      - alert: KraftBrokersFenced
        expr: max by (job) (kafka_controller_kafkacontroller_fencedbrokercount) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} brokers of {{ $labels.job }} are fenced'
          description: Start them, or unregister those that were removed for good.

      - alert: KraftBrokerSick
        expr: max by (job, verdict) (kraftd_sick_brokers{verdict=~"hung|unreachable"}) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: 'A broker of {{ $labels.job }} is {{ $labels.verdict }}'
          description: Writes with acks=all may time out. The status page names the broker, the partitions and the cure.

      - alert: KraftBrokerSuspect
        expr: max by (job) (kraftd_sick_brokers{verdict!~"hung|unreachable"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'A broker of {{ $labels.job }} runs, but may not work'
          description: Check its disks and its network. The status page names the broker and the evidence.

      - alert: KraftPartitionsOffline
        expr: max by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.job }} have no leader'
          description: Start their brokers. The status page lists the partitions, and kraftd elect compares their replicas.

      - alert: KraftPartitionsBelowMinIsr
        expr: max by (job) (kraftd_partitions{state="underMinIsr"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.job }} are below min.insync.replicas'
          description: Writes with acks=all fail. The status page lists the partitions.

      - alert: KraftPartitionsUnderReplicated
        expr: max by (job) (kraftd_partitions{state="underReplicated"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.job }} are under-replicated'
          description: Check the brokers that are missing from their ISRs.

      - alert: KraftUncleanElection
        expr: max by (job) (increase(kafka_controller_controllerstats_uncleanleaderelections_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: 'A partition of {{ $labels.job }} elected a leader that was not in sync'
          description: Acknowledged messages may be lost. The log and the status page name the partition, and show whether it was rescued.

      - alert: KraftPartitionRescued
        expr: max by (job) (increase(kraftd_rescued_partitions_total[1h])) > 0
        labels: {severity: info}
        annotations:
          summary: 'kraftd kept messages of {{ $labels.job }} that an election of Kafka would have erased'
          description: A broker had a shorter or outdated log. The status page shows both log ends.

      - alert: KraftCertificateExpires
        # Less than 14 days and less than a fifth of its lifetime are left.
        expr: kraftd_certificate_expiry_seconds / clamp_max(kraftd_certificate_lifetime_seconds / 5, 14 * 86400) < 1
        labels: {severity: warning}
        annotations:
          summary: 'A certificate of {{ $labels.instance }} expires soon or has expired'
          description: Replace the key store of listener {{ $labels.listener }}. kraftd reloads it.

      - alert: KraftFailedLogins
        expr: rate(kraftd_failed_logins_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Logins or TLS handshakes keep failing on {{ $labels.instance }}'
          description: Its log names the peers and the reasons.

      - alert: KraftConnectionsRejected
        expr: rate(kraftd_connections_rejected_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} keeps rejecting connections'
          description: Its log names the limit. Stop the client that leaks connections, or raise it.
