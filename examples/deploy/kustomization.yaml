# kubernetes-cluster.yaml with a system user and a password for the routes, from the Secrets
# pubsub-system and pubsub-routes: see docs/howto/kubernetes.rst.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - kubernetes-cluster.yaml
configMapGenerator:
  - name: pubsub
    behavior: merge
    files:
      - system-user.conf
patches:
  - patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata:
        name: pubsub
      spec:
        template:
          spec:
            containers:
              - name: pubsub
                args: ["-c", "/etc/pubsub/system-user.conf"]
                env:
                  - name: SYSTEM_PASSWORD
                    valueFrom:
                      secretKeyRef:
                        name: pubsub-system
                        key: password
                  # The server parses variables, so the quotes keep a password such as 1234 a string.
                  - name: SYSTEM_PASSWORD_QUOTED
                    value: "'$(SYSTEM_PASSWORD)'"
                  - name: ROUTE_PASSWORD
                    valueFrom:
                      secretKeyRef:
                        name: pubsub-routes
                        key: password
                  - name: ROUTE_PASSWORD_QUOTED
                    value: "'$(ROUTE_PASSWORD)'"
                  - name: ROUTE_URLS
                    value: >-
                      ['nats://route:$(ROUTE_PASSWORD)@pubsub-0.pubsub-routes:6222',
                      'nats://route:$(ROUTE_PASSWORD)@pubsub-1.pubsub-routes:6222',
                      'nats://route:$(ROUTE_PASSWORD)@pubsub-2.pubsub-routes:6222']
