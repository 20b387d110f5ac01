# Three servers with replicated streams: kubectl apply -f examples/deploy/kubernetes-cluster.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: pubsub
data:
  server.conf: |
    server_name: $POD_NAME
    http: 8222
    jetstream {
      store_dir: /data
      # leaves room on the volume for the Raft log and for repairs
      max_file_store: 6GB
      # Small messages take several times their size of the memory limit.
      max_memory_store: 128MB
    }
    # Without logins, anybody who reaches this port can join. With them, only the listed pods can.
    cluster {
      name: pubsub
      port: 6222
      no_advertise: true
      routes: [
        "nats://pubsub-0.pubsub-routes:6222"
        "nats://pubsub-1.pubsub-routes:6222"
        "nats://pubsub-2.pubsub-routes:6222"
      ]
    }
    # together less than terminationGracePeriodSeconds
    lame_duck_duration: 30s
    lame_duck_grace_period: 10s
---
apiVersion: v1
kind: Service
metadata:
  name: pubsub
spec:
  selector:
    app: pubsub
  ports:
    - name: client
      port: 4222
---
apiVersion: v1
kind: Service
metadata:
  name: pubsub-routes
spec:
  clusterIP: None
  # a server becomes ready only when it has reached the others
  publishNotReadyAddresses: true
  selector:
    app: pubsub
  ports:
    - name: routes
      port: 6222
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pubsub
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: pubsub
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pubsub
spec:
  serviceName: pubsub-routes
  replicas: 3
  # the first server is not ready without the others
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: pubsub
  template:
    metadata:
      labels:
        app: pubsub
    spec:
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              app: pubsub
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        # the owner of the volume
        fsGroup: 1000
      containers:
        - name: pubsub
          # a placeholder for your build of examples/deploy/Dockerfile
          image: registry.example.com/pubsub:0.7.0
          args: ["-c", "/etc/pubsub/server.conf"]
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # pubsub-admin move keeps its state here.
            - name: XDG_STATE_HOME
              value: /data/state
          ports:
            - name: client
              containerPort: 4222
            - name: routes
              containerPort: 6222
            - name: monitoring
              containerPort: 8222
          # An update goes on when this server has caught up, which may take an hour.
          # No probe fails for a corrupt stream or a full disk, which a restart does not repair.
          # Use /healthz itself for alerts.
          startupProbe:
            httpGet:
              path: /healthz?startup=true
              port: monitoring
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 720
          readinessProbe:
            httpGet:
              path: /healthz?js-server-only=true
              port: monitoring
          livenessProbe:
            httpGet:
              path: /healthz?js-enabled-only=true
              port: monitoring
            periodSeconds: 10
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec:
                # lame duck mode; the server ignores the SIGTERM that follows
                command: ["pubsub-server", "--signal", "ldm=1"]
          resources:
            requests:
              cpu: 250m
              # the server (75 MiB), and Raft entries (up to 96 MiB); add your streams in memory
              memory: 256Mi
            limits:
              memory: 1Gi
          volumeMounts:
            - name: config
              mountPath: /etc/pubsub
            - name: data
              mountPath: /data
      volumes:
        - name: config
          configMap:
            name: pubsub
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests:
            storage: 10Gi
