# promtool test rules tests/operator/alerts/alerts.yaml
#
# Each alert is silent while its cause is absent or young, and fires when it lasts. Series have a
# value each quarter of a minute: `1x8 0x40` is two minutes of 1, then ten of 0.
rule_files: [../../../charts/holdfast/files/alerts.yaml]
evaluation_interval: 15s
tests:
  - name: redis_up is 0 for a node that cannot be scraped
    interval: 1m
    input_series:
      - {series: 'up{job="redis",holdfast_dev_cluster="cache",pod="cache-0-0"}', values: '0x2'}
      - {series: 'up{job="redis",holdfast_dev_cluster="cache",pod="cache-0-1"}', values: '1x2'}
      - {series: 'up{holdfast_dev_cluster="cache",pod="cache-gateway-a",container="gateway"}', values: '0x2'}
      - {series: 'up{job="other"}', values: '0x2'}
    promql_expr_test:
      - eval_time: 2m
        expr: redis_up
        exp_samples:
          - labels: 'redis_up{job="redis",holdfast_dev_cluster="cache",pod="cache-0-0",source="scrape"}'
            value: 0
  - name: nobody leads
    interval: 15s
    input_series:
      - {series: 'holdfast_leader{pod="a"}', values: "1x8 0x40"}
      - {series: 'holdfast_leader{pod="b"}', values: "0x49"}
    promql_expr_test:
      - {eval_time: 2m, expr: 'count(ALERTS{alertname="HoldfastHasNoLeader",alertstate="firing"})', exp_samples: []}
      - {eval_time: 4m, expr: 'count(ALERTS{alertname="HoldfastHasNoLeader",alertstate="firing"})', exp_samples: []}
      - eval_time: 5m
        expr: 'count(ALERTS{alertname="HoldfastHasNoLeader",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: another one takes over
    interval: 15s
    input_series:
      - {series: 'holdfast_leader{pod="a"}', values: "1x8 0x40"}
      - {series: 'holdfast_leader{pod="b"}', values: "0x9 1x39"}
    promql_expr_test:
      - {eval_time: 5m, expr: 'count(ALERTS{alertname="HoldfastHasNoLeader",alertstate="firing"})', exp_samples: []}
      - {eval_time: 12m, expr: 'count(ALERTS{alertname="HoldfastHasNoLeader",alertstate="firing"})', exp_samples: []}
  - name: slots are not served
    interval: 15s
    input_series:
      - {series: 'holdfast_condition{namespace="shop",name="cache",condition="Available"}', values: "1x8 0x40"}
    promql_expr_test:
      - {eval_time: 2m, expr: 'count(ALERTS{alertname="HoldfastClusterUnavailable",alertstate="firing"})', exp_samples: []}
      - {eval_time: 2m30s, expr: 'count(ALERTS{alertname="HoldfastClusterUnavailable",alertstate="firing"})', exp_samples: []}
      - eval_time: 3m
        expr: 'count(ALERTS{alertname="HoldfastClusterUnavailable",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: a cluster is hibernated, and then fails to wake
    interval: 15s
    input_series:
      - {series: 'holdfast_leader{pod="a"}', values: "1x400"}
      - {series: 'holdfast_condition{namespace="shop",name="cache",condition="Hibernated"}', values: "1x360 0x40"}
      - {series: 'holdfast_condition{namespace="shop",name="cache",condition="Available"}', values: "0x400"}
      - {series: 'holdfast_condition{namespace="shop",name="cache",condition="Ready"}', values: "0x400"}
      - {series: 'holdfast_condition{namespace="shop",name="cache",condition="MemorySafe"}', values: "0x400"}
    promql_expr_test:
      - {eval_time: 90m, expr: 'count(ALERTS)', exp_samples: []}
      - {eval_time: 94m, expr: 'count(ALERTS{alertstate="firing"})', exp_samples: []}
      - eval_time: 97m
        expr: 'count(ALERTS{alertname="HoldfastClusterUnavailable",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: the condition DataLost turns
    interval: 15s
    input_series:
      - {series: 'holdfast_condition{namespace="shop",name="cache",condition="DataLost"}', values: "0x8 1x50"}
    promql_expr_test:
      - {eval_time: 2m, expr: 'count(ALERTS{alertname="HoldfastDataLost",alertstate="firing"})', exp_samples: []}
      - eval_time: 2m15s
        expr: 'count(ALERTS{alertname="HoldfastDataLost",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: the condition MajorityAtRisk turns
    interval: 15s
    input_series:
      - {series: 'holdfast_condition{namespace="shop",name="cache",condition="MajorityAtRisk"}', values: "0x8 1x50"}
    promql_expr_test:
      - {eval_time: 12m, expr: 'count(ALERTS{alertname="HoldfastMajorityAtRisk",alertstate="firing"})', exp_samples: []}
      - eval_time: 12m15s
        expr: 'count(ALERTS{alertname="HoldfastMajorityAtRisk",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: the condition OOMKilled turns
    interval: 15s
    input_series:
      - {series: 'holdfast_condition{namespace="shop",name="cache",condition="OOMKilled"}', values: "0x8 1x50"}
    promql_expr_test:
      - {eval_time: 2m, expr: 'count(ALERTS{alertname="HoldfastContainerOOMKilled",alertstate="firing"})', exp_samples: []}
      - eval_time: 2m15s
        expr: 'count(ALERTS{alertname="HoldfastContainerOOMKilled",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: the condition MemorySafe turns
    interval: 15s
    input_series:
      - {series: 'holdfast_condition{namespace="shop",name="cache",condition="MemorySafe"}', values: "1x8 0x50"}
    promql_expr_test:
      - {eval_time: 12m, expr: 'count(ALERTS{alertname="HoldfastMemoryUnsafe",alertstate="firing"})', exp_samples: []}
      - eval_time: 12m30s
        expr: 'count(ALERTS{alertname="HoldfastMemoryUnsafe",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: data could be lost
    interval: 15s
    input_series:
      - {series: 'holdfast_condition{namespace="shop",name="cache",condition="DataLossRisk"}', values: "0x8 1x40"}
    promql_expr_test:
      - {eval_time: 2m, expr: 'count(ALERTS{alertname="HoldfastDataLossRisk",alertstate="firing"})', exp_samples: []}
      - eval_time: 2m15s
        expr: 'count(ALERTS{alertname="HoldfastDataLossRisk",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: a replica is missing
    interval: 15s
    input_series:
      - {series: 'holdfast_condition{namespace="shop",name="cache",condition="Degraded"}', values: "0x8 1x80"}
    promql_expr_test:
      - {eval_time: 10m, expr: 'count(ALERTS{alertname="HoldfastClusterDegraded",alertstate="firing"})', exp_samples: []}
      - eval_time: 13m
        expr: 'count(ALERTS{alertname="HoldfastClusterDegraded",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: an update waits
    interval: 15s
    input_series:
      - {series: 'holdfast_condition{namespace="shop",name="cache",condition="UpdateBlocked"}', values: "0x8 1x300"}
    promql_expr_test:
      - {eval_time: 1h, expr: 'count(ALERTS{alertname="HoldfastUpdateBlocked",alertstate="firing"})', exp_samples: []}
      - eval_time: 1h3m
        expr: 'count(ALERTS{alertname="HoldfastUpdateBlocked",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: it never becomes ready
    interval: 15s
    input_series:
      - {series: 'holdfast_condition{namespace="shop",name="cache",condition="Ready"}', values: "1x8 0x300"}
    promql_expr_test:
      - {eval_time: 1h, expr: 'count(ALERTS{alertname="HoldfastNotAsWished",alertstate="firing"})', exp_samples: []}
      - eval_time: 1h3m
        expr: 'count(ALERTS{alertname="HoldfastNotAsWished",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: a certificate runs out
    interval: 15s
    input_series:
      - {series: 'holdfast_certificate_expiry_timestamp_seconds{namespace="shop",name="cache"}', values: "605400x60"}
    promql_expr_test:
      - {eval_time: 9m, expr: 'count(ALERTS{alertname="HoldfastCertificateExpires",alertstate="firing"})', exp_samples: []}
      - eval_time: 11m
        expr: 'count(ALERTS{alertname="HoldfastCertificateExpires",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: memory runs out
    interval: 15s
    input_series:
      - {series: 'redis_memory_used_bytes{pod="cache-0-0",holdfast_dev_cluster="cache"}', values: "80x8 95x60"}
      - {series: 'redis_memory_max_bytes{pod="cache-0-0",holdfast_dev_cluster="cache"}', values: "100x68"}
    promql_expr_test:
      - {eval_time: 5m, expr: 'count(ALERTS{alertname="HoldfastMemoryNearlyFull",alertstate="firing"})', exp_samples: []}
      - eval_time: 8m
        expr: 'count(ALERTS{alertname="HoldfastMemoryNearlyFull",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: without maxmemory it cannot
    interval: 15s
    input_series:
      - {series: 'redis_memory_used_bytes{pod="cache-0-0",holdfast_dev_cluster="cache"}', values: "95x68"}
      - {series: 'redis_memory_max_bytes{pod="cache-0-0",holdfast_dev_cluster="cache"}', values: "0x68"}
    promql_expr_test:
      - {eval_time: 15m, expr: 'count(ALERTS{alertname="HoldfastMemoryNearlyFull",alertstate="firing"})', exp_samples: []}
  - name: a replica has lost its primary
    interval: 15s
    input_series:
      - {series: 'redis_master_link_up{pod="cache-0-1",holdfast_dev_cluster="cache"}', values: "1x8 0x60"}
    promql_expr_test:
      - {eval_time: 5m, expr: 'count(ALERTS{alertname="HoldfastReplicaWithoutPrimary",alertstate="firing"})', exp_samples: []}
      - eval_time: 8m
        expr: 'count(ALERTS{alertname="HoldfastReplicaWithoutPrimary",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: an index with failures is dropped, then keys do not fit another
    interval: 15s
    input_series:
      - {series: 'holdfast_search_indexing_failures{pod="cache-0-0",holdfast_dev_cluster="cache"}', values: "9x20 2x160 3x20"}
      - {series: 'holdfast_search_indexing_failures{pod="cache-0-1",holdfast_dev_cluster="cache"}', values: "9x20 2x160 3x20"}
    promql_expr_test:
      - {eval_time: 10m, expr: 'count(ALERTS{alertname="HoldfastKeysNotIndexed",alertstate="firing"})', exp_samples: []}
      - eval_time: 48m
        expr: 'count(ALERTS{alertname="HoldfastKeysNotIndexed",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: slots came back empty
    interval: 15s
    input_series:
      - {series: 'holdfast_slots_lost_total{namespace="shop",name="cache"}', values: "0x20 5461x40"}
    promql_expr_test:
      - {eval_time: 4m, expr: 'count(ALERTS{alertname="HoldfastSlotsLost",alertstate="firing"})', exp_samples: []}
      - eval_time: 7m
        expr: 'count(ALERTS{alertname="HoldfastSlotsLost",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: clients are refused
    interval: 15s
    input_series:
      - {series: 'redis_rejected_connections_total{pod="cache-0-0",holdfast_dev_cluster="cache"}', values: "0x20 0+3x40"}
    promql_expr_test:
      - {eval_time: 4m, expr: 'count(ALERTS{alertname="HoldfastRefusesConnections",alertstate="firing"})', exp_samples: []}
      - eval_time: 6m
        expr: 'count(ALERTS{alertname="HoldfastRefusesConnections",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: a full cache evicts
    interval: 15s
    input_series:
      - {series: 'redis_memory_used_bytes{pod="cache-0-0",holdfast_dev_cluster="cache"}', values: "95x68"}
      - {series: 'redis_memory_max_bytes{pod="cache-0-0",holdfast_dev_cluster="cache"}', values: "100x68"}
      - {series: 'redis_evicted_keys_total{pod="cache-0-0",holdfast_dev_cluster="cache"}', values: "0+9x68"}
    promql_expr_test:
      - {eval_time: 15m, expr: 'count(ALERTS{alertname="HoldfastMemoryNearlyFull",alertstate="firing"})', exp_samples: []}
  - name: another Redis is none of ours
    interval: 15s
    input_series:
      - {series: 'redis_master_link_up{pod="other"}', values: "0x68"}
    promql_expr_test:
      - {eval_time: 15m, expr: 'count(ALERTS{alertname="HoldfastReplicaWithoutPrimary",alertstate="firing"})', exp_samples: []}
  - name: a volume is nearly full, then grown
    interval: 15s
    input_series:
      - {series: 'holdfast_volume_capacity_bytes{pod="cache-0-0"}', values: "100x160"}
      - {series: 'holdfast_volume_available_bytes{pod="cache-0-0"}', values: "20x80 10x70 60x8"}
      - {series: 'holdfast_volume_rewrite_bytes{pod="cache-0-0"}', values: "5x160"}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count(ALERTS{alertname="HoldfastVolumeNearlyFull",alertstate="firing"})', exp_samples: []}
      - {eval_time: 34m, expr: 'count(ALERTS{alertname="HoldfastVolumeNearlyFull",alertstate="firing"})', exp_samples: []}
      - eval_time: 36m
        expr: 'count(ALERTS{alertname="HoldfastVolumeNearlyFull",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
      - {eval_time: 39m, expr: 'count(ALERTS{alertname="HoldfastVolumeNearlyFull",alertstate="firing"})', exp_samples: []}
  - name: the next snapshot does not fit
    interval: 15s
    input_series:
      - {series: 'holdfast_volume_capacity_bytes{pod="cache-0-0"}', values: "100x160"}
      - {series: 'holdfast_volume_available_bytes{pod="cache-0-0"}', values: "40x160"}
      - {series: 'holdfast_volume_rewrite_bytes{pod="cache-0-0"}', values: "50x160"}
    promql_expr_test:
      - eval_time: 16m
        expr: 'count(ALERTS{alertname="HoldfastVolumeNearlyFull",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: a node without persistence needs no space
    interval: 15s
    input_series:
      - {series: 'holdfast_volume_capacity_bytes{pod="cache-0-0"}', values: "100x160"}
      - {series: 'holdfast_volume_available_bytes{pod="cache-0-0"}', values: "5x160"}
      - {series: 'holdfast_volume_rewrite_bytes{pod="cache-0-0"}', values: "0x160"}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count(ALERTS{alertname="HoldfastVolumeNearlyFull",alertstate="firing"})', exp_samples: []}
  - name: the disk refuses writes, then has space again
    interval: 15s
    input_series:
      - {series: 'holdfast_disk_fault{pod="cache-0-0"}', values: "0x8 1x40 0x8"}
      - {series: 'holdfast_disk_writes_refused{pod="cache-0-0"}', values: "0x8 1x40 0x8"}
    promql_expr_test:
      - {eval_time: 2m30s, expr: 'count(ALERTS{alertname="HoldfastDiskRefusesWrites",alertstate="firing"})', exp_samples: []}
      - eval_time: 3m
        expr: 'count(ALERTS{alertname="HoldfastDiskRefusesWrites",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
      - {eval_time: 10m, expr: 'count(ALERTS{alertname="HoldfastDiskFault",alertstate="firing"})', exp_samples: []}
      - {eval_time: 13m, expr: 'count(ALERTS{alertname="HoldfastDiskRefusesWrites",alertstate="firing"})', exp_samples: []}
  - name: snapshots fail while writes go on
    interval: 15s
    input_series:
      - {series: 'holdfast_disk_fault{pod="cache-0-0"}', values: "0x8 1x40"}
      - {series: 'holdfast_disk_writes_refused{pod="cache-0-0"}', values: "0x49"}
    promql_expr_test:
      - {eval_time: 6m, expr: 'count(ALERTS{alertname="HoldfastDiskFault",alertstate="firing"})', exp_samples: []}
      - eval_time: 8m
        expr: 'count(ALERTS{alertname="HoldfastDiskFault",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
      - {eval_time: 8m, expr: 'count(ALERTS{alertname="HoldfastDiskRefusesWrites",alertstate="firing"})', exp_samples: []}
  - name: the store is down for three hours, beside a cluster that is being restored
    interval: 1m
    input_series:
      - {series: 'holdfast_condition{name="cache",condition="BackupReady"}', values: "0x180 1x10"}
      - {series: 'holdfast_condition{name="cache",condition="ContinuousArchiving"}', values: "0x180 1x10"}
      - {series: 'holdfast_last_backup_timestamp_seconds{name="cache"}', values: "0x180 9000x10"}
      - {series: 'holdfast_scheduled_backup_timestamp_seconds{name="cache"}', values: "9000x191"}
      - {series: 'holdfast_condition{name="copy",condition="Available"}', values: "0x191"}
      - {series: 'holdfast_condition{name="copy",condition="BackupReady"}', values: "0x191"}
      - {series: 'holdfast_condition{name="copy",condition="Bootstrapped"}', values: "0x191"}
    promql_expr_test:
      - eval_time: 150m
        expr: 'count(ALERTS{alertname="HoldfastClusterUnavailable",alertstate="firing"})'
        exp_samples: []
      - eval_time: 150m
        expr: 'count(ALERTS{alertname="HoldfastBackupFailed",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
      - eval_time: 185m
        expr: 'count(ALERTS{alertname="HoldfastBackupFailed",alertstate="firing"})'
        exp_samples: []
      - eval_time: 150m
        expr: 'count(ALERTS{alertname="HoldfastBackupTooOld",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
      - eval_time: 185m
        expr: 'count(ALERTS{alertname="HoldfastBackupTooOld",alertstate="firing"})'
        exp_samples: []
      - eval_time: 150m
        expr: 'count(ALERTS{alertname="HoldfastArchiveLagging",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
      - eval_time: 185m
        expr: 'count(ALERTS{alertname="HoldfastArchiveLagging",alertstate="firing"})'
        exp_samples: []
  - name: a durable shard loses a spare copy and then a needed one, beside a hibernated cluster
    interval: 1m
    input_series:
      - {series: 'holdfast_in_sync_copies{pod="sync-0-0"}', values: "3 2x4 1x14 2x5"}
      - {series: 'holdfast_min_copies{pod="sync-0-0"}', values: "2x26"}
      - {series: 'holdfast_condition{name="sync",condition="Durable"}', values: "1x5 0x14 1x5"}
      - {series: 'holdfast_condition{name="idle",condition="Durable"}', values: "0x26"}
      - {series: 'holdfast_condition{name="idle",condition="Hibernated"}', values: "1x26"}
    promql_expr_test:
      - eval_time: 5m
        expr: 'count(ALERTS{alertname="HoldfastTooFewCopies",alertstate="firing"})'
        exp_samples: []
      - eval_time: 8m
        expr: 'count(ALERTS{alertname="HoldfastTooFewCopies",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
      - eval_time: 12m
        expr: 'count(ALERTS{alertname="HoldfastNotDurable",alertstate="firing"})'
        exp_samples: []
      - eval_time: 18m
        expr: 'count(ALERTS{alertname="HoldfastNotDurable",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
      - eval_time: 23m
        expr: 'count(ALERTS{alertname="HoldfastNotDurable",alertstate="firing"})'
        exp_samples: []
  - name: a stranded pod stalls a cluster
    interval: 1m
    input_series:
      - {series: 'holdfast_condition{name="cache",condition="Stalled"}', values: "0x9 1x10 0x5"}
      - {series: 'holdfast_condition{name="cache",condition="PodsStranded"}', values: "1x20 0x5"}
    promql_expr_test:
      - eval_time: 12m
        expr: 'count(ALERTS{alertname="HoldfastStalled",alertstate="firing"})'
        exp_samples: []
      - eval_time: 18m
        expr: 'count(ALERTS{alertname="HoldfastStalled",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
      - eval_time: 12m
        expr: 'count(ALERTS{alertname="HoldfastPodsStranded",alertstate="firing"})'
        exp_samples: []
      - eval_time: 18m
        expr: 'count(ALERTS{alertname="HoldfastPodsStranded",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: one gateway pod fails, and then the other
    interval: 15s
    input_series:
      - {series: 'up{namespace="shop",holdfast_dev_cluster="cache",pod="a",container="gateway"}', values: "0x40"}
      - {series: 'up{namespace="shop",holdfast_dev_cluster="cache",pod="b",container="gateway"}', values: "1x12 0x27"}
      - {series: 'up{namespace="shop",holdfast_dev_cluster="cache",pod="cache-0-0",container="node"}', values: "1x40"}
    promql_expr_test:
      - {eval_time: 4m, expr: 'count(ALERTS{alertname="HoldfastGatewayDown",alertstate="firing"})', exp_samples: []}
      - eval_time: 5m
        expr: 'count(ALERTS{alertname="HoldfastGatewayDown",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: a gateway sees a failover, and then loses a shard
    interval: 15s
    input_series:
      - {series: 'holdfast_gateway_slots_unserved{pod="a"}', values: "5461x2 0x9 5461x27"}
    promql_expr_test:
      - {eval_time: 4m, expr: 'count(ALERTS{alertname="HoldfastGatewayMissesSlots",alertstate="firing"})', exp_samples: []}
      - eval_time: 6m
        expr: 'count(ALERTS{alertname="HoldfastGatewayMissesSlots",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
  - name: a standby loses its source, beside a delayed one whose archive is idle and a new one
    interval: 1m
    input_series:
      - {series: 'holdfast_source_lag_seconds{name="west"}', values: "0x4 60+60x19 0x10"}
      - {series: 'holdfast_source_lag_limit_seconds{name="west"}', values: "30x35"}
      - {series: 'holdfast_standby{name="west"}', values: "1x35"}
      - {series: 'holdfast_condition{name="west",condition="Standby"}', values: "1x4 0x19 1x10"}
      - {series: 'holdfast_source_lag_seconds{name="late"}', values: "3960x35"}
      - {series: 'holdfast_source_lag_limit_seconds{name="late"}', values: "4020x35"}
      - {series: 'holdfast_standby{name="new"}', values: "1x35"}
      - {series: 'holdfast_standby_first_copy{name="new"}', values: "1x35"}
      - {series: 'holdfast_condition{name="new",condition="Standby"}', values: "0x35"}
      - {series: 'holdfast_condition{name="new",condition="Available"}', values: "0x35"}
      - {series: 'holdfast_condition{name="new",condition="BackupReady"}', values: "0x35"}
    promql_expr_test:
      - eval_time: 6m
        expr: 'count(ALERTS{alertname="HoldfastStandbyLagging",alertstate="firing"})'
        exp_samples: []
      - eval_time: 8m
        expr: 'count(ALERTS{alertname="HoldfastStandbyLagging",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
      - eval_time: 30m
        expr: 'count(ALERTS{alertname="HoldfastStandbyLagging",alertstate="firing"})'
        exp_samples: []
      - eval_time: 18m
        expr: 'count(ALERTS{alertname="HoldfastStandbyNotFollowing",alertstate="firing"})'
        exp_samples: []
      - eval_time: 22m
        expr: 'count(ALERTS{alertname="HoldfastStandbyNotFollowing",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
      - eval_time: 22m
        expr: 'count(ALERTS{alertname="HoldfastClusterUnavailable",alertstate="firing"})'
        exp_samples: []
      - eval_time: 22m
        expr: 'count(ALERTS{alertname="HoldfastBackupFailed",alertstate="firing"})'
        exp_samples: []
  - name: a former primary waits for the consent to give up its writes
    interval: 1m
    input_series:
      - {series: 'holdfast_standby_blocked{name="east"}', values: "0x4 1x9 0x5"}
    promql_expr_test:
      - eval_time: 6m
        expr: 'count(ALERTS{alertname="HoldfastStandbyBlocked",alertstate="firing"})'
        exp_samples: []
      - eval_time: 8m
        expr: 'count(ALERTS{alertname="HoldfastStandbyBlocked",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
      - eval_time: 17m
        expr: 'count(ALERTS{alertname="HoldfastStandbyBlocked",alertstate="firing"})'
        exp_samples: []
  - name: a fleet update fails, and its cluster is repaired
    interval: 1m
    input_series:
      - {series: 'holdfast_fleet_update{name="a",state="Failed"}', values: "1x4 stale"}
      - {series: 'holdfast_fleet_update{name="b",state="Waiting"}', values: "1x9"}
    promql_expr_test:
      - eval_time: 2m
        expr: 'count(ALERTS{alertname="HoldfastFleetUpdateFailed",alertstate="firing"})'
        exp_samples: [{labels: "{}", value: 1}]
      - eval_time: 7m
        expr: 'count(ALERTS{alertname="HoldfastFleetUpdateFailed",alertstate="firing"})'
        exp_samples: []
