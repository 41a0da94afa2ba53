# Prometheus alert rules for kraftd. They expect one `job` for each Kafka cluster.
groups:
  - name: kraftd
    rules:
      - alert: KraftNoLeader
        expr: max by (job) (kafka_server_raftmetrics_current_leader) < 0
        for: 30s
        labels: {severity: critical}
        annotations:
          runbook: docs/guide/alerts.md#kraftnoleader
          summary: 'The quorum of {{ $labels.job }} has no leader'
          description: Metadata cannot change. `kraftd quorum` lists the missing voters.

      - alert: KraftAllNodesDown
        # The targets may be down, or gone from the service discovery.
        expr: (count by (job) (kraftd_info) or 0 * count by (job) (last_over_time(kraftd_info[1d]))) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/guide/alerts.md#kraftallnodesdown
          summary: 'No kraftd node of {{ $labels.job }} responds'
          description: The quorum may be down, and no other alert can fire. Start the controllers.

      - alert: KraftCommitsStalled
        expr: min by (job) (kraftd_commits_stalled) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/guide/alerts.md#kraftcommitsstalled
          summary: 'The quorum of {{ $labels.job }} cannot commit'
          description: Metadata cannot change. Check the voters' disks, and authentication between them.

      - alert: KraftVoterOutOfSync
        expr: min by (job, voter) (kraftd_voter_in_sync) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftvoteroutofsync
          summary: 'Voter {{ $labels.voter }} of {{ $labels.job }} is unresponsive or lagging'
          description: Do not restart another voter. `kraftd quorum` shows the cause.

      - alert: KraftFrequentElections
        expr: max by (job) (changes(kafka_server_raftmetrics_current_epoch[15m])) > 6
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftfrequentelections
          summary: 'The epoch of {{ $labels.job }} changed {{ $value }} times in 15 minutes'
          description: Check the network and the disks of the voters. Their logs give the reason for each election.

      - alert: KraftSlowCommits
        expr: kafka_server_raftmetrics_commit_latency_avg > 500
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftslowcommits
          summary: 'Commits on {{ $labels.instance }} take {{ $value | humanize }} ms'
          description: Check the fsync latency of the voters and the network between them.

      - alert: KraftNodeDown
        expr: (up and on (job, instance) last_over_time(kraftd_info[1d])) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftnodedown
          summary: 'Prometheus cannot scrape {{ $labels.instance }}'
          description: Check the process and its HTTP listener.

      - alert: KraftNodeNotReady
        expr: kraftd_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftnodenotready
          summary: '{{ $labels.instance }} is not ready'
          description: Its /readyz gives the reason.

      - alert: KraftMetadataErrors
        expr: increase(kafka_controller_kafkacontroller_metadataerrorcount[1h]) > 0
        labels: {severity: critical}
        annotations:
          runbook: docs/guide/alerts.md#kraftmetadataerrors
          summary: '{{ $labels.instance }} found invalid metadata records'
          description: Its server log lists them.

      - alert: KraftViewIncomplete
        expr: kraftd_view_incomplete == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftviewincomplete
          summary: 'Observer {{ $labels.instance }} does not see all metadata'
          description: Its status page says why. Until this is fixed, other alerts may stay silent.

      - alert: KraftBrokersFenced
        expr: max by (job) (kafka_controller_kafkacontroller_fencedbrokercount) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftbrokersfenced
          summary: '{{ $value }} brokers of {{ $labels.job }} are fenced'
          description: >-
            Run `kraftd status`, which says whether to start, repair or unregister them.
            {{ with printf `max by (broker, topic) (kraftd_culprits{job=%q, check=~"broker-down|broker-cut-off|ghost-broker"})` $labels.job | query }}
            Cause:{{ range . }}{{ with .Labels.broker }} broker {{ . }}{{ end }}{{ with .Labels.topic }} topic {{ . }}{{ end }};{{ end }}{{ end }}

      - alert: KraftBrokerSick
        expr: max by (job, verdict) (kraftd_sick_brokers{verdict=~"hung|unreachable"}) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          runbook: docs/guide/alerts.md#kraftbrokersick
          summary: 'A broker of {{ $labels.job }} is {{ $labels.verdict }}'
          description: >-
            Writes with acks=all may time out. `kraftd status` shows the fix.
            {{ with printf `max by (broker, topic) (kraftd_culprits{job=%q, check="broker-sick"})` $labels.job | query }}
            Cause:{{ range . }}{{ with .Labels.broker }} broker {{ . }}{{ end }}{{ with .Labels.topic }} topic {{ . }}{{ end }};{{ end }}{{ end }}

      - alert: KraftBrokerSuspect
        expr: max by (job) (kraftd_sick_brokers{verdict!~"hung|unreachable"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftbrokersuspect
          summary: 'A broker of {{ $labels.job }} is running, but may not be working'
          description: >-
            Check its disks and its network. `kraftd status` shows the evidence.
            {{ with printf `max by (broker, topic) (kraftd_culprits{job=%q, check="broker-sick"})` $labels.job | query }}
            Cause:{{ range . }}{{ with .Labels.broker }} broker {{ . }}{{ end }}{{ with .Labels.topic }} topic {{ . }}{{ end }};{{ end }}{{ end }}

      - alert: KraftPartitionsOffline
        expr: max by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/guide/alerts.md#kraftpartitionsoffline
          summary: '{{ $value }} partitions of {{ $labels.job }} have no leader'
          description: >-
            Run `kraftd status` before you restart a broker: a fenced broker may still serve them.
            {{ with printf `max by (broker, topic) (kraftd_culprits{job=%q, state="offline"})` $labels.job | query }}
            Cause:{{ range . }}{{ with .Labels.broker }} broker {{ . }}{{ end }}{{ with .Labels.topic }} topic {{ . }}{{ end }};{{ end }}{{ end }}

      - alert: KraftPartitionsBelowMinIsr
        expr: max by (job) (kraftd_partitions{state="underMinIsr"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          runbook: docs/guide/alerts.md#kraftpartitionsbelowminisr
          summary: '{{ $value }} partitions of {{ $labels.job }} are below min.insync.replicas'
          description: >-
            Writes with acks=all fail. `kraftd status` lists the partitions.
            {{ with printf `max by (broker, topic) (kraftd_culprits{job=%q, state="underMinIsr"})` $labels.job | query }}
            Cause:{{ range . }}{{ with .Labels.broker }} broker {{ . }}{{ end }}{{ with .Labels.topic }} topic {{ . }}{{ end }};{{ end }}{{ end }}

      - alert: KraftPartitionsUnderReplicated
        expr: max by (job) (kraftd_partitions{state="underReplicated"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftpartitionsunderreplicated
          summary: '{{ $value }} partitions of {{ $labels.job }} are under-replicated'
          description: >-
            Check the brokers that are missing from their ISRs.
            {{ with printf `max by (broker, topic) (kraftd_culprits{job=%q, state!=""})` $labels.job | query }}
            Cause:{{ range . }}{{ with .Labels.broker }} broker {{ . }}{{ end }}{{ with .Labels.topic }} topic {{ . }}{{ end }};{{ end }}{{ end }}

      - alert: KraftUncleanElection
        expr: max by (job) (increase(kafka_controller_controllerstats_uncleanleaderelections_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftuncleanelection
          summary: 'A partition of {{ $labels.job }} had an unclean leader election'
          description: >-
            Acknowledged messages may be lost. `kraftd status` shows whether kraftd elected a more complete replica.
            {{ with printf `max by (broker, topic) (kraftd_culprits{job=%q, check=~"recent-unclean-election|recent-rescue"})` $labels.job | query }}
            Cause:{{ range . }}{{ with .Labels.broker }} broker {{ . }}{{ end }}{{ with .Labels.topic }} topic {{ . }}{{ end }};{{ end }}{{ end }}

      - alert: KraftPartitionRescued
        expr: max by (job) (increase(kraftd_rescued_partitions_total[1h])) > 0
        labels: {severity: info}
        annotations:
          runbook: docs/guide/alerts.md#kraftpartitionrescued
          summary: 'kraftd elected a more complete replica in {{ $labels.job }} than Kafka would have'
          description: >-
            This kept messages that the other replica lacked. `kraftd status` shows both log end offsets.
            {{ with printf `max by (broker, topic) (kraftd_culprits{job=%q, check="recent-rescue"})` $labels.job | query }}
            Cause:{{ range . }}{{ with .Labels.broker }} broker {{ . }}{{ end }}{{ with .Labels.topic }} topic {{ . }}{{ end }};{{ end }}{{ end }}

      - alert: KraftDiskFilling
        expr: max by (job, broker) (kraftd_culprits{check=~"disk-filling|disk-high"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftdiskfilling
          summary: 'A disk of broker {{ $labels.broker }} of {{ $labels.job }} is filling up'
          description: >-
            Enlarge the volume, or reassign replicas. `kraftd status` shows what uses the space.
            {{ with printf `max by (broker, topic) (kraftd_culprits{job=%q, check=~"disk-filling|disk-high"})` $labels.job | query }}
            Cause:{{ range . }}{{ with .Labels.broker }} broker {{ . }}{{ end }}{{ with .Labels.topic }} topic {{ . }}{{ end }};{{ end }}{{ end }}

      - alert: KraftDiskSoonFull
        expr: min by (job, broker) (kraftd_broker_disk_full_seconds) < 1800
        for: 30s
        labels: {severity: critical}
        annotations:
          runbook: docs/guide/alerts.md#kraftdisksoonfull
          summary: 'A disk of broker {{ $labels.broker }} of {{ $labels.job }} will be full in {{ $value | humanizeDuration }}'
          description: >-
            The broker will then stop. `kraftd status` shows what uses the space.
            {{ with printf `max by (broker, topic) (kraftd_culprits{job=%q, check="disk-filling"})` $labels.job | query }}
            Cause:{{ range . }}{{ with .Labels.broker }} broker {{ . }}{{ end }}{{ with .Labels.topic }} topic {{ . }}{{ end }};{{ end }}{{ end }}

      - alert: KraftBrokerSlow
        expr: max by (job, broker) (max_over_time(kraftd_culprits{check="broker-slow"}[1m])) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftbrokerslow
          summary: 'Broker {{ $labels.broker }} of {{ $labels.job }} is slowing down writes'
          description: Check its disk, CPU and network. Stop the broker if `kraftd can-stop` allows it.

      - alert: KraftProducerFlood
        expr: max by (job) (kraftd_culprits{check="producer-flood"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftproducerflood
          summary: 'An application of {{ $labels.job }} keeps creating new producers'
          description: >-
            Their state can fill the heaps of the brokers. Stop the application.
            {{ with printf `max by (broker, topic) (kraftd_culprits{job=%q, check="producer-flood"})` $labels.job | query }}
            Cause:{{ range . }}{{ with .Labels.broker }} broker {{ . }}{{ end }}{{ with .Labels.topic }} topic {{ . }}{{ end }};{{ end }}{{ end }}

      - alert: KraftReplicaStuck
        expr: max by (job, broker) (kraftd_culprits{check="replica-stuck"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftreplicastuck
          summary: 'Broker {{ $labels.broker }} of {{ $labels.job }} is not replicating from the partition leaders'
          description: Waiting does not help. Look for ReplicaFetcher errors in the broker's log.

      - alert: KraftReassignmentStuck
        expr: max by (job) (kraftd_findings{check="reassignment-stuck"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftreassignmentstuck
          summary: 'A reassignment of {{ $labels.job }} is making no progress'
          description: >-
            Check the leader and the new replica.
            {{ with printf `max by (broker, topic) (kraftd_culprits{job=%q, check="reassignment-stuck"})` $labels.job | query }}
            Cause:{{ range . }}{{ with .Labels.broker }} broker {{ . }}{{ end }}{{ with .Labels.topic }} topic {{ . }}{{ end }};{{ end }}{{ end }}

      - alert: KraftReassignmentSlow
        expr: max by (job) (kraftd_findings{check="reassigning"}) > 0
        for: 12h
        labels: {severity: info}
        annotations:
          runbook: docs/guide/alerts.md#kraftreassignmentslow
          summary: 'Reassignments of {{ $labels.job }} have run for 12 hours'
          description: >-
            `kraftd status` estimates the time left. The throttle may be too low.
            {{ with printf `max by (broker, topic) (kraftd_culprits{job=%q, check="reassigning"})` $labels.job | query }}
            Cause:{{ range . }}{{ with .Labels.broker }} broker {{ . }}{{ end }}{{ with .Labels.topic }} topic {{ . }}{{ end }};{{ end }}{{ end }}

      - alert: KraftPossibleLoss
        expr: max by (job, topic) (kraftd_culprits{check="possible-loss"}) > 0
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftpossibleloss
          summary: 'An election in {{ $labels.topic }} of {{ $labels.job }} may have lost messages'
          description: kraftd could not verify a replica with a longer log, or a broker did not respond. Run `kraftd status --all`.

      - alert: KraftPartitionEmptied
        expr: max by (job, topic) (kraftd_culprits{check="partition-emptied"}) > 0
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftpartitionemptied
          summary: 'A partition of {{ $labels.topic }} in {{ $labels.job }} may have lost all messages'
          description: Its only replica started in another log directory. Keep the old volume.

      - alert: KraftNodesDisagree
        expr: max by (job, check) (kraftd_findings{check=~"authorizer-missing|shared-id"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftnodesdisagree
          summary: 'The static configs of the nodes of {{ $labels.job }} conflict: {{ $labels.check }}'
          description: Run `kraftd status`, which lists the nodes and the properties to change.

      - alert: KraftCredentialsOutdated
        expr: max by (job) (kraftd_findings{check="credentials-outdated"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftcredentialsoutdated
          summary: 'Nodes of {{ $labels.job }} are connected with credentials that may no longer pass'
          description: The next failover can cut them off. `kraftd status` lists the nodes and the fix.

      - alert: KraftOutage
        # The listed checks have alerts of their own.
        expr: max by (job, check) (kraftd_findings{severity="critical", check!~"broker-down|broker-sick|broker-slow|broker-cut-off|disk-filling|producer-flood|authorizer-missing|shared-id|replica-stuck|replica-lagging|followers-lagging|no-candidate|comparing-replicas|reassignment-blocks-writes|stale|incomplete|partial-view|not-ready|certificate|credentials-outdated|no-leader|commits-stalled|lag|unreachable"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook: docs/guide/alerts.md#kraftoutage
          summary: '{{ $labels.job }} has the critical problem {{ $labels.check }}'
          description: The status page and `kraftd status` show the cause and the fix.

      - alert: KraftProblem
        # The listed checks have alerts of their own.
        expr: max by (job, check) (kraftd_findings{severity=~"degraded|unknown", check!~"broker-down|broker-sick|broker-slow|broker-cut-off|disk-filling|producer-flood|authorizer-missing|shared-id|replica-stuck|replica-lagging|followers-lagging|no-candidate|comparing-replicas|reassignment-blocks-writes|stale|incomplete|partial-view|not-ready|certificate|credentials-outdated|no-leader|commits-stalled|lag|unreachable"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftproblem
          summary: '{{ $labels.job }} has the problem {{ $labels.check }}'
          description: The status page and `kraftd status` show the cause and the fix.

      - alert: KraftBrokersUnmeasured
        expr: min by (job) (kraftd_unmeasured_brokers) > 0
        for: 30m
        labels: {severity: info}
        annotations:
          runbook: docs/guide/alerts.md#kraftbrokersunmeasured
          summary: 'No kraftd node of {{ $labels.job }} can monitor all brokers'
          description: Full disks and slow brokers are not detected. The status page gives the reason.

      - alert: KraftProtectionOff
        expr: max by (job) (kraftd_findings{check="protection-off"}) > 0
        for: 30m
        labels: {severity: info}
        annotations:
          runbook: docs/guide/alerts.md#kraftprotectionoff
          summary: 'A kraftd protection is not in effect on a voter of {{ $labels.job }}'
          description: Run `kraftd protections`, which shows the reason and the fix.

      - alert: KraftRehearsalDiffers
        # Only `kraftd observe --rehearse` has the counter. A rehearsal cannot judge the decisions
        # of a kraftd leader, so the alert is silent if one has led in that time.
        expr: >-
          (sum by (job) (increase(kraftd_rehearsed_records_total{result=~"different|unexplained"}[30m]))
          unless on (job) (max_over_time(kafka_controller_kafkacontroller_activecontrollercount[35m]) == 1
          and on (job, instance) max_over_time(kraftd_info{mode="controller"}[35m]))) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftrehearsaldiffers
          summary: 'kraftd cannot reproduce a decision of the Java controller of {{ $labels.job }}'
          description: The cluster is not affected. The observer's log shows the decision.

      - alert: KraftCertificateExpires
        # Less than 14 days and less than a fifth of its lifetime are left.
        expr: kraftd_certificate_expiry_seconds / clamp_max(kraftd_certificate_lifetime_seconds / 5, 14 * 86400) < 1
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftcertificateexpires
          summary: 'A certificate of {{ $labels.instance }} expires soon or has expired'
          description: Replace the keystore of listener {{ $labels.listener }}. kraftd reloads it.

      - alert: KraftFailedLogins
        expr: rate(kraftd_failed_logins_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftfailedlogins
          summary: 'Authentications or TLS handshakes keep failing on {{ $labels.instance }}'
          description: Its server log shows the peers and the reasons.

      - alert: KraftConnectionsRejected
        expr: rate(kraftd_connections_rejected_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook: docs/guide/alerts.md#kraftconnectionsrejected
          summary: '{{ $labels.instance }} keeps rejecting connections'
          description: Its server log names the limit. Raise it, or stop the client that leaks connections.
