apiVersion: holdfast.dev/v1alpha1
kind: RedisUser
metadata:
  name: orders
spec:
  cluster: shared
  rules: "+@all ~shop:orders:*"
