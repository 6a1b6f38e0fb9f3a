# Logs in again for each write, with whatever the Secret has, and logs the reply or the error.
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers:
    - name: client
      image: holdfast/shell:test
      imagePullPolicy: Never
      volumeMounts: [{name: redis, mountPath: /redis}]
      command: [bash, -c]
      args:
        - |
          for n in {1..9000}; do
            REDISCLI_AUTH=$(</redis/password) timeout 2 redis-cli -c --user "$(</redis/username)" \
              -h "$(</redis/host)" -p "$(</redis/port)" SET "order:$EPOCHSECONDS:$n" 1 2>&1
            sleep 0.1
          done
  volumes:
    - name: redis
      secret:
        secretName: {{ include "holdfast-instance.userSecret" (list .Subcharts.cache "orders") }}
