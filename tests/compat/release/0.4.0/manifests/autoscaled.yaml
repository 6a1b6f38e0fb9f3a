# A cluster for the HorizontalPodAutoscaler in crds/integrations/hpa.yaml.
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: cache
spec:
  shards: 3
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 2Gi}
  rebalance: {policy: Memory}
  autoscaling: {settleSeconds: 60}
