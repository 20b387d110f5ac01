# Optional values that add a system user and a password for the routes, from the Secrets
# pubsub-system and pubsub-routes: see docs/howto/kubernetes.rst.
config:
  # A route has all rights of that user. The chart's routeURLs would put the password in a ConfigMap.
  cluster:
    merge:
      authorization:
        user: route
        password: << $ROUTE_PASSWORD_QUOTED >>
      routes: << $ROUTE_URLS >>
  merge:
    # Do not set system_account: a rolling restart that changes it stalls.
    accounts:
      $SYS:
        users:
          - user: admin
            password: << $SYSTEM_PASSWORD_QUOTED >>

container:
  env:
    SYSTEM_PASSWORD:
      valueFrom:
        secretKeyRef:
          name: pubsub-system
          key: password
    # The server parses variables, so the quotes keep a password such as 1234 a string.
    SYSTEM_PASSWORD_QUOTED: "'$(SYSTEM_PASSWORD)'"
    ROUTE_PASSWORD:
      valueFrom:
        secretKeyRef:
          name: pubsub-routes
          key: password
    ROUTE_PASSWORD_QUOTED: "'$(ROUTE_PASSWORD)'"
    # The chart sorts the variables, and Kubernetes expands only earlier ones.
    ROUTE_URLS:
      $tplYaml: |
        {{- $cluster := .Values.config.cluster }}
        {{- $name := .Values.statefulSet.name | default (include "nats.fullname" .) }}
        {{- $domain := .Values.headlessService.name | default (printf "%s-headless" (include "nats.fullname" .)) }}
        {{- if $cluster.routeURLs.useFQDN }}
        {{- $domain = printf "%s.%s.svc.%s" $domain (include "nats.namespace" .) $cluster.routeURLs.k8sClusterDomain }}
        {{- end }}
        "[{{ range until (int $cluster.replicas) }}'nats://route:$(ROUTE_PASSWORD)@{{ $name }}-{{ . }}.{{ $domain }}:{{ $cluster.port }}', {{ end }}]"
