# kubernetes-cluster.yaml with a system user, whose password is in the Secret pubsub-system:
# see docs/howto/kubernetes.rst.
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
