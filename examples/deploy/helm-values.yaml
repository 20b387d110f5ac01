# Values for the official nats Helm chart (2.14.2): three pubsub servers with JetStream.
# Never apply them to a release that has nats-server's streams: see docs/howto/kubernetes.rst.
config:
  cluster:
    enabled: true
    replicas: 3
  jetstream:
    enabled: true
    fileStore:
      pvc:
        size: 10Gi
      # Change both sizes together. The rest of the volume is for the Raft log and for repairs.
      maxSize: 6Gi
  merge:
    # The duration includes the grace period, and must end before terminationGracePeriodSeconds.
    lame_duck_duration: 30s
    lame_duck_grace_period: 10s

container:
  image:
    # A placeholder: build examples/deploy/Dockerfile, and push the image to your registry.
    fullImageName: registry.example.com/pubsub:0.7.0
  resources:
    requests:
      cpu: 250m
      # the server and its Raft entries; add your memory streams
      memory: 256Mi
  env:
    # pubsub-admin move keeps its state here.
    XDG_STATE_HOME: /data/state
  merge:
    securityContext:
      readOnlyRootFilesystem: true
      allowPrivilegeEscalation: false
    # A rolling upgrade waits until this server has caught up, for at most an hour. The chart's
    # plain /healthz also fails for a full disk or a corrupt stream, which no restart repairs.
    startupProbe:
      httpGet:
        path: /healthz?startup=true
      periodSeconds: 5
      failureThreshold: 720
    readinessProbe:
      httpGet:
        path: /healthz?js-server-only=true
    livenessProbe:
      httpGet:
        path: /healthz?js-enabled-only=true
    lifecycle:
      preStop:
        exec:
          # The server is not process 1 here, because it shares a namespace with the reloader.
          command: ["pubsub-server", "--signal", "ldm=/var/run/nats/nats.pid"]
  # The root is read-only, so without a claim the server gets a directory of the chart's emptyDir.
  # A container.patch of your own replaces this list: copy the entry into it.
  patch:
    - $tplYamlSpread: |
        {{- with .Values.config.jetstream }}
        {{- if and .enabled .fileStore.enabled .fileStore.pvc.enabled }}
        []
        {{- else }}
        - op: add
          path: /volumeMounts/-
          value: {name: pid, subPath: data, mountPath: {{ .fileStore.dir | quote }}}
        {{- end }}
        {{- end }}

reloader:
  # The server writes its pid file after it has opened its streams. Wait as long as the startup
  # probe does (4 s per retry): by default, the reloader exits after two minutes.
  patch:
    - op: add
      path: /args/-
      value: -max-retries=900

podTemplate:
  merge:
    spec:
      terminationGracePeriodSeconds: 60
      # The image's user, for all containers: the reloader must be allowed to signal the server.
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        # makes the volumes writable, without visiting every file at each start
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
  topologySpreadConstraints:
    kubernetes.io/hostname:
      maxSkew: 1
      whenUnsatisfiable: DoNotSchedule
