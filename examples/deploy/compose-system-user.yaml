# An optional overlay for compose.yaml that adds a system user and a password for the routes:
# see docs/howto/containers.rst.
x-server: &server
  environment:
    # The server parses variables, so the quotes keep a password such as 1234 a string.
    SYSTEM_PASSWORD_QUOTED: "'${SYSTEM_PASSWORD:?set a password for the system user, and one for the routes, in .env}'"
    ROUTE_PASSWORD_QUOTED: "'${ROUTE_PASSWORD:?set a password for the system user, and one for the routes, in .env}'"
    ROUTE_URLS: >-
      ['nats://route:${ROUTE_PASSWORD}@pubsub-1:6222',
      'nats://route:${ROUTE_PASSWORD}@pubsub-2:6222',
      'nats://route:${ROUTE_PASSWORD}@pubsub-3:6222']
  volumes: ["./system-user.conf:/etc/pubsub/system-user.conf:ro"]

services:
  pubsub-1:
    <<: *server
    command: ["-c", "/etc/pubsub/system-user.conf", "--name", "pubsub-1"]
  pubsub-2:
    <<: *server
    command: ["-c", "/etc/pubsub/system-user.conf", "--name", "pubsub-2"]
  pubsub-3:
    <<: *server
    command: ["-c", "/etc/pubsub/system-user.conf", "--name", "pubsub-3"]
