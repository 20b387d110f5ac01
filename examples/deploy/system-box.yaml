# A pod with the nats CLI, logged in as the system user: see docs/howto/kubernetes.rst.
apiVersion: v1
kind: Pod
metadata:
  name: system-box
spec:
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
  containers:
    - name: nats
      image: natsio/nats-box:0.19.7
      command: ["sleep", "infinity"]
      workingDir: /tmp
      securityContext:
        allowPrivilegeEscalation: false
      env:
        - name: XDG_CONFIG_HOME
          value: /tmp
        # With Helm, the Service is pubsub-nats.
        - name: NATS_URL
          value: nats://pubsub:4222
        - name: NATS_USER
          value: admin
        - name: NATS_PASSWORD
          valueFrom:
            secretKeyRef:
              name: pubsub-system
              key: password
