# One server with streams: kubectl apply -f examples/deploy/kubernetes.yaml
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
      # less than the volume has
      max_file_store: 9GB
      # Small messages take several times their size of the memory limit.
      max_memory_store: 128MB
    }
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
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pubsub
spec:
  serviceName: pubsub
  replicas: 1
  selector:
    matchLabels:
      app: pubsub
  template:
    metadata:
      labels:
        app: pubsub
    spec:
      # SIGTERM stops the server. Lame duck mode would only delay that: there is no other server.
      terminationGracePeriodSeconds: 60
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
            - name: monitoring
              containerPort: 8222
          # The server reads its streams before it answers: up to ten minutes.
          # No probe fails for a corrupt stream or a full disk, which a restart does not repair.
          # Use /healthz itself for alerts.
          startupProbe:
            httpGet:
              path: /healthz?startup=true
              port: monitoring
            periodSeconds: 5
            failureThreshold: 120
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
          resources:
            requests:
              cpu: 250m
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
