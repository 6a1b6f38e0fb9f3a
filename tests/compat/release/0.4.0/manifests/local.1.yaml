apiVersion: holdfast.dev/v1alpha1
kind: RedisUser
metadata:
  name: carts
spec:
  cluster: local
  username: cart-reader
  rules: "+@read ~cart*"
  rotation: {request: 1}
