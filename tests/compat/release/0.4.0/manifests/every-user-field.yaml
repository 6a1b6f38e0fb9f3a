# Every field of a RedisUser.
apiVersion: holdfast.dev/v1alpha1
kind: RedisUser
metadata:
  name: every-user-field
spec:
  cluster: every-field
  username: Orders_v1.reader
  rules: "+@read ~a:orders:* &a:news (+set ~a:drafts:*)"
  rotation: {schedule: "0 3 1 * *", timeZone: Europe/Berlin, request: 2, overlapSeconds: 600}
