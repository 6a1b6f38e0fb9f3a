# A daily backup and continuous archiving. The Secret s3 has AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
# For the other Secret: age-keygen -o age.key; kubectl create secret generic backup-key --from-file age.key
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: orders
spec:
  shards: 3
  backup:
    destination:
      url: s3://example-backups/redis
      region: eu-west-1
      credentialsSecret: s3
      encryptionSecret: backup-key
    schedule: "0 3 * * *"
    timeZone: Europe/Berlin
    retention: 14d
    continuous: true
