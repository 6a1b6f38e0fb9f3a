# Alerts for Prometheus. The chart puts them into a PrometheusRule (metrics.alerts.enabled); without
# the Prometheus operator, give this file to Prometheus as it is. Each has a test in tests/operator/alerts.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastHasNoLeader
        expr: absent(holdfast_leader == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No Holdfast operator leads.
          description: Clusters go on serving, but nothing is mended or changed. Look at the operator's pods and their logs.
      - alert: HoldfastClusterUnavailable
        expr: holdfast_condition{condition="Available"} == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Some slots of {{ $labels.namespace }}/{{ $labels.name }} are not served."
          description: "kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }} names the shard and what is waited for; docs/failure-modes.md tells what to do."
      - alert: HoldfastDataLossRisk
        expr: holdfast_condition{condition="DataLossRisk"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} could lose data and needs a person."
          description: The condition's message says what to do.
      - alert: HoldfastSlotsLost
        expr: increase(holdfast_slots_lost_total[30m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} has handed out slots empty."
          description: Every copy of their keys was gone, and dataLossPolicy is ReassignEmpty.
      - alert: HoldfastDataLost
        expr: holdfast_condition{condition="DataLost"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A shard of {{ $labels.namespace }}/{{ $labels.name }} came back with fewer keys than it had."
          description: The condition's message names the shard, and the command that acknowledges the loss.
      - alert: HoldfastContainerOOMKilled
        expr: holdfast_condition{condition="OOMKilled"} == 1
        labels: {severity: warning}
        annotations:
          summary: "A container of {{ $labels.namespace }}/{{ $labels.name }} was OOM-killed."
          description: The condition's message names the pod, and the command that acknowledges the kill.
      - alert: HoldfastMemoryUnsafe
        expr: holdfast_condition{condition="MemorySafe"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The memory settings of {{ $labels.namespace }}/{{ $labels.name }} are unbounded or not applied."
          description: The condition's message names the field to change.
      - alert: HoldfastClusterDegraded
        expr: holdfast_condition{condition="Degraded"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A shard of {{ $labels.namespace }}/{{ $labels.name }} lacks its primary or a replica."
          description: The next failure may take a shard. Pods that cannot be scheduled are the usual reason.
      - alert: HoldfastUpdateBlocked
        expr: holdfast_condition{condition="UpdateBlocked"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "An update of {{ $labels.namespace }}/{{ $labels.name }} waits for a person."
          description: The condition's message says for what.
      - alert: HoldfastNotAsWished
        expr: holdfast_condition{condition="Ready"} == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} has not been as wished for an hour."
          description: The condition Ready names the first difference.
      - alert: HoldfastCertificateExpires
        expr: holdfast_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.namespace }}/{{ $labels.name }} expires within a week."
          description: A new one in the same Secret is taken over without a restart.
      - alert: HoldfastMemoryNearlyFull
        # A cache that evicts is full by design.
        expr: >-
          redis_memory_used_bytes{holdfast_dev_cluster!=""} / (redis_memory_max_bytes > 0) > 0.9
          unless increase(redis_evicted_keys_total[15m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} uses more than 90 % of maxmemory."
          description: Writes will be refused or keys evicted, as maxmemory-policy says. More shards or more memory help.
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
          description: Less than 15 % is free, or less than the next snapshot needs. A full volume stops writes. Increase spec.storage.size.
      - alert: HoldfastDiskRefusesWrites
        expr: holdfast_disk_writes_refused == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pod }} refuses writes because of its disk."
          description: Writers get MISCONF; reads still work. The pod's /readyz and its log name the error. If the volume is full, increase spec.storage.size.
      - alert: HoldfastDiskFault
        expr: holdfast_disk_fault == 1 unless holdfast_disk_writes_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} cannot write a snapshot, an append-only base or nodes.conf."
          description: Its files fall behind or keep growing, or it cannot vote in a failover. The pod's /readyz and its log name the error.
      - alert: HoldfastReplicaWithoutPrimary
        expr: redis_master_link_up{holdfast_dev_cluster!=""} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} has had no link to its primary for five minutes."
          description: It falls behind and cannot take over without a loss.
      - alert: HoldfastRefusesConnections
        expr: increase(redis_rejected_connections_total{holdfast_dev_cluster!=""}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} refuses clients above maxclients."
          description: Clients that open a connection for each request are the usual reason.
