# Every field of a RedisBackup.
apiVersion: holdfast.dev/v1alpha1
kind: RedisBackup
metadata:
  name: every-backup-field
spec:
  cluster: every-field
