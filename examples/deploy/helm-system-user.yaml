# Optional values that add a system user, whose password is in the Secret pubsub-system:
# see docs/howto/kubernetes.rst.
config:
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
