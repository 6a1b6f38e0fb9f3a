# Prometheus alerting rules. With metrics.alerts.enabled the chart wraps them in a PrometheusRule.
# Without the Prometheus Operator, load this file directly. Tests are in tests/operator/alerts.
groups:
  - name: holdfast-redis-exporter
    rules:
      # A dead node cannot report that it is down, as an exporter beside it would. The extra label
      # keeps this series apart from the scraped one.
      - record: redis_up
        expr: up{holdfast_dev_cluster!="",container!="gateway"} == 0
        labels:
          source: scrape
  - name: holdfast
    rules:
      - alert: HoldfastHasNoLeader
        expr: absent(holdfast_leader == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No Holdfast operator is the leader.
          description: Clusters keep serving, but the operator applies no changes and repairs no failures. Check the operator's pods and logs.
      - alert: HoldfastClusterUnavailable
        expr: >-
          holdfast_condition{condition="Available"} == 0
          unless on (namespace, name) max_over_time(holdfast_condition{condition="Hibernated"}[5m]) == 1
          unless on (namespace, name) holdfast_condition{condition="Bootstrapped"} == 0
          unless on (namespace, name) holdfast_standby_first_copy == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Some slots of {{ $labels.namespace }}/{{ $labels.name }} are not served."
          description: "Run kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }} to see which shard is down and why. See docs/troubleshooting.md."
      - alert: HoldfastDataLossRisk
        expr: holdfast_condition{condition="DataLossRisk"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} is at risk of losing data and needs intervention."
          description: "Run kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }}. The DataLossRisk condition gives the cause and the remedy."
      - alert: HoldfastTooFewCopies
        expr: holdfast_in_sync_copies < holdfast_min_copies
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pod }} rejects writes because its shard has too few in-sync copies."
          description: Bring its replicas back, or lower spec.durability.minCopies.
      - alert: HoldfastNotDurable
        expr: >-
          holdfast_condition{condition="Durable"} == 0
          unless ignoring (condition) holdfast_condition{condition="Hibernated"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} does not provide the durable writes that its spec asks for, or a shard is down to one copy."
          description: "Run kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }}. The Durable condition gives the cause and the remedy."
      - alert: HoldfastSlotsLost
        expr: increase(holdfast_slots_lost_total[30m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Slots of {{ $labels.namespace }}/{{ $labels.name }} were reassigned without their data."
          description: Every copy of their keys was lost, and spec.dataLossPolicy is ReassignEmpty.
      - alert: HoldfastDataLost
        expr: holdfast_condition{condition="DataLost"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A shard of {{ $labels.namespace }}/{{ $labels.name }} has lost keys, or may have lost acknowledged writes."
          description: "Run kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }}. The DataLost condition names the shard and the command that acknowledges the loss."
      - alert: HoldfastContainerOOMKilled
        expr: holdfast_condition{condition="OOMKilled"} == 1
        labels: {severity: warning}
        annotations:
          summary: "A container of {{ $labels.namespace }}/{{ $labels.name }} was OOM-killed."
          description: "Run kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }}. The OOMKilled condition names the pod and the command that acknowledges the kill."
      - alert: HoldfastFleetUpdateFailed
        expr: holdfast_fleet_update{state="Failed"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The fleet update has stopped at {{ $labels.namespace }}/{{ $labels.name }}."
          description: "Run kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }}. No other cluster is updated until this one is repaired or skipped."
      - alert: HoldfastMemoryUnsafe
        expr: >-
          holdfast_condition{condition="MemorySafe"} == 0
          unless ignoring (condition) holdfast_condition{condition="Hibernated"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The memory settings of {{ $labels.namespace }}/{{ $labels.name }} are unbounded or not applied."
          description: "Run kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }}. The MemorySafe condition names the field to change."
      - alert: HoldfastClusterDegraded
        expr: holdfast_condition{condition="Degraded"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A shard of {{ $labels.namespace }}/{{ $labels.name }} is missing its primary or a replica."
          description: Another failure could take the shard down. Check for pods that cannot be scheduled.
      - alert: HoldfastMajorityAtRisk
        expr: holdfast_condition{condition="MajorityAtRisk"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Losing one Kubernetes node or zone would stop {{ $labels.namespace }}/{{ $labels.name }}."
          description: "Run kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }}. The MajorityAtRisk condition names the node or zone and the remedy."
      - alert: HoldfastUpdateBlocked
        expr: holdfast_condition{condition="UpdateBlocked"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A rolling update of {{ $labels.namespace }}/{{ $labels.name }} is blocked."
          description: "Run kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }}. The UpdateBlocked condition gives the cause and the remedy."
      - alert: HoldfastStalled
        expr: holdfast_condition{condition="Stalled"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} cannot reach its spec without your action."
          description: "Run kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }}. The Stalled condition gives the cause and the remedy."
      - alert: HoldfastPodsStranded
        expr: holdfast_condition{condition="PodsStranded"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A pod of {{ $labels.namespace }}/{{ $labels.name }} is bound to a lost Kubernetes node."
          description: "Run kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }}. The PodsStranded condition gives the cause and the remedy."
      - alert: HoldfastNotAsWished
        expr: >-
          holdfast_condition{condition="Ready"} == 0
          unless ignoring (condition) holdfast_condition{condition="Hibernated"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} has not been Ready for an hour."
          description: "Run kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }}. The Ready condition says how the cluster differs from its spec."
      - alert: HoldfastBackupFailed
        expr: >-
          holdfast_condition{condition="BackupReady"} == 0
          unless on (namespace, name) holdfast_condition{condition="Hibernated"} == 1
          unless on (namespace, name) holdfast_condition{condition="Bootstrapped"} == 0
          unless on (namespace, name) holdfast_standby_first_copy == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Backups of {{ $labels.namespace }}/{{ $labels.name }} are failing."
          description: The BackupReady condition gives the cause and the remedy.
      - alert: HoldfastBackupTooOld
        expr: >-
          holdfast_last_backup_timestamp_seconds + 30 < holdfast_scheduled_backup_timestamp_seconds
          unless on (namespace, name) holdfast_condition{condition="Hibernated"} == 1
          unless on (namespace, name) holdfast_condition{condition="Bootstrapped"} == 0
          unless on (namespace, name) holdfast_standby_first_copy == 1
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "A scheduled backup of {{ $labels.namespace }}/{{ $labels.name }} is 2 hours overdue."
          description: The newest complete backup is older than the schedule allows. Check the RedisBackups and the log of the backup pod.
      - alert: HoldfastArchiveLagging
        expr: >-
          holdfast_condition{condition="ContinuousArchiving"} == 0
          unless on (namespace, name) holdfast_condition{condition="Hibernated"} == 1
          unless on (namespace, name) holdfast_condition{condition="Bootstrapped"} == 0
          unless on (namespace, name) holdfast_standby_first_copy == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Recent writes to {{ $labels.namespace }}/{{ $labels.name }} cannot be restored."
          description: The archive is more than 30 seconds behind. The ContinuousArchiving condition gives the cause.
      - alert: HoldfastStandbyLagging
        expr: holdfast_source_lag_seconds > holdfast_source_lag_limit_seconds
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The standby {{ $labels.namespace }}/{{ $labels.name }} is falling behind its source."
          description: It lags by more than 30 seconds, or by 7 minutes more than an archive's delay. A forced promotion would lose the writes of that time. The Standby condition gives the cause.
      - alert: HoldfastStandbyBlocked
        expr: holdfast_standby_blocked == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The standby {{ $labels.namespace }}/{{ $labels.name }} needs a decision or a fix."
          description: "Run kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }}. The Standby condition gives the remedy."
      - alert: HoldfastStandbyNotFollowing
        expr: >-
          holdfast_standby == 1
          and on (namespace, name) holdfast_condition{condition="Standby"} == 0
          unless on (namespace, name) holdfast_condition{condition="Hibernated"} == 1
          unless on (namespace, name) holdfast_standby_first_copy == 1
          unless on (namespace, name) holdfast_standby_blocked == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} refuses writes and follows no source."
          description: A demotion has not ended, or the source is not set or not reachable. The Standby condition gives the cause.
      - alert: HoldfastCertificateExpires
        expr: holdfast_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.namespace }}/{{ $labels.name }} expires within 7 days."
          description: Renew the certificate in the same Secret. The nodes load it without a restart.
      - alert: HoldfastMemoryNearlyFull
        # A cache that evicts is full by design.
        expr: >-
          redis_memory_used_bytes{holdfast_dev_cluster!=""} / (redis_memory_max_bytes > 0) > 0.9
          unless increase(redis_evicted_keys_total[15m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} uses more than 90% of maxmemory."
          description: At the limit the node rejects writes or evicts keys, depending on maxmemory-policy. Add shards or memory.
      - alert: HoldfastVolumeNearlyFull
        # Nodes without persistence report 0 rewrite bytes. During a rewrite its own temporary file
        # takes space, hence the 15 minutes.
        expr: >-
          (holdfast_volume_available_bytes < 0.15 * holdfast_volume_capacity_bytes
          or holdfast_volume_available_bytes < holdfast_volume_rewrite_bytes)
          and holdfast_volume_rewrite_bytes > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The volume of {{ $labels.pod }} has only {{ $value | humanize1024 }}B left."
          description: Less than 15% is free, or less than the next snapshot needs. A full volume stops writes. Increase spec.storage.size.
      - alert: HoldfastDiskRefusesWrites
        expr: holdfast_disk_writes_refused == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pod }} rejects writes because of a disk error."
          description: Writes fail with MISCONF; reads still work. The pod's /readyz and its log show the error. If the volume is full, increase spec.storage.size.
      - alert: HoldfastDiskFault
        expr: holdfast_disk_fault == 1 unless holdfast_disk_writes_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} cannot write a snapshot, an append-only base file or nodes.conf."
          description: Its files become stale or keep growing, or it cannot vote in a failover. The pod's /readyz and its log show the error.
      - alert: HoldfastReplicaWithoutPrimary
        expr: redis_master_link_up{holdfast_dev_cluster!=""} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} has been disconnected from its primary for 5 minutes."
          description: The replica is falling behind, and promoting it would lose writes. Check its log and the network path to the primary.
      - alert: HoldfastKeysNotIndexed
        expr: max by (namespace, holdfast_dev_cluster) (delta(holdfast_search_indexing_failures{holdfast_dev_cluster!=""}[30m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Keys of {{ $labels.namespace }}/{{ $labels.holdfast_dev_cluster }} do not fit a search index, so queries do not find them."
          description: FT.INFO shows the last error and its key. A common cause is a vector of the wrong size.
      - alert: HoldfastRefusesConnections
        expr: increase(redis_rejected_connections_total{holdfast_dev_cluster!=""}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} rejects connections because maxclients is reached."
          description: Check for clients that open a connection per request, or raise maxclients in spec.config.
      - alert: HoldfastGatewayDown
        expr: max by (namespace, holdfast_dev_cluster) (up{holdfast_dev_cluster!="",container="gateway"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No gateway pod of {{ $labels.namespace }}/{{ $labels.holdfast_dev_cluster }} responds."
          description: Clients of the gateway cannot connect. The cluster's Ready condition and the pods' logs give the cause.
      - alert: HoldfastGatewayMissesSlots
        expr: holdfast_gateway_slots_unserved > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pod }} reaches no primary for some slots."
          description: Requests for them fail with CLUSTERDOWN. If the cluster is Available, check the gateway's log and its network path to port 16379 of the nodes.
