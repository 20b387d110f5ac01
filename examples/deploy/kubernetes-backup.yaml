# Backups to S3 every 5 minutes: kubectl apply -f examples/deploy/kubernetes-backup.yaml
apiVersion: batch/v1
kind: CronJob
metadata:
  name: pubsub-backup
spec:
  schedule: "*/5 * * * *"
  # Runs may overlap, but would do the same work twice.
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # a run that hangs would keep the next one from starting
      activeDeadlineSeconds: 21600
      template:
        spec:
          restartPolicy: Never
          securityContext:
            runAsNonRoot: true
            runAsUser: 1000
          containers:
            - name: backup
              # a placeholder for your build of examples/deploy/Dockerfile
              image: registry.example.com/pubsub:0.7.0
              command: ["pubsub-admin", "backup"]
              args: ["--server", "nats://pubsub:4222", "--to", "s3://backups/pubsub", "--keep", "7d"]
              envFrom:
                # AWS_ACCESS_KEY_ID and the like, and a login such as PUBSUB_USER and PUBSUB_PASSWORD
                - secretRef:
                    name: pubsub-backup
              securityContext:
                readOnlyRootFilesystem: true
                allowPrivilegeEscalation: false
              resources:
                requests:
                  cpu: 100m
                  memory: 128Mi
                limits:
                  memory: 256Mi
              volumeMounts:
                # the indexes of large buckets
                - name: tmp
                  mountPath: /tmp
          volumes:
            - name: tmp
              emptyDir: {}
