global: {team: shop}
cache:
  autoscaled: true
  spec:
    mode: Cluster
    shards: 3
    auth: {redisUsers: {enabled: true}}
  users:
    # The kubelet takes up to 90 s to update a mounted Secret.
    orders: {rules: "+@all ~order:*", rotation: {overlapSeconds: 150}}
jobQueue: {enabled: false}
