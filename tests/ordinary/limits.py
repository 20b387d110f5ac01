"""The limits, timeouts and pauses that nats-server lacks, and the rows that come near them.

A key is a module of ``pubsub`` and some of its constants. Constants that only divide work into
steps or size a cache are left out, since they refuse nothing and hold nobody back. When you add a
limit, add it here, and a row if none comes near it.
"""

#: The rows whose work reaches the limit, or is the most that ordinary work gets towards it.
NEAR = {
    # requests to the JetStream API
    "jetstream.admission: _PLACES _MAX_IN_FLIGHT _MAX_DELAY _MIN_WINDOW _GROWTH": (
        "tenants-slow-disk tenants-slow-disks lookups-overseas applications-haproxy"
    ),
    "jetstream.admission: _MAX_ON_WIRE _NEAR": "lookups-overseas lookups-leaf watches-overseas",
    "health.work_queue: _STEP _REST": "tenants-slow-disk histories-member gets-slow-disk",
    "jetstream.admission: _MAX_URGENT": "histories-member",
    "jetstream.timeouts: REQUEST_TIMEOUT": "consumers-member tenants-slow-disks",
    "jetstream.timeouts: TRANSIT": "consumers-member watches-overseas",
    "jetstream.timeouts: GRACE": "tenants-slow-disks",
    "jetstream.timeouts: ORIGINAL_TIMEOUT INTEREST_TIMEOUT": "lookups-leaf applications-gateway",
    "jetstream.catalog.writes: PATIENCE": "tenants-slow-disks",
    "jetstream.catalog.meta: _BUSY": "tenants-slow-disks bulk-slow-disks",
    "jetstream.catalog.presence: OFFLINE": "bulk-member stored-feed-slow-member",
    "jetstream.replicas.assignments: _CREATIONS _FOLLOWING": "tenants-slow-disks",
    "jetstream.replicas.creation: FOUNDING _SLOW": "tenants-slow-disks",
    "parts.interest_flush: _PATIENCE _AT_ONCE": "applications-gateway tenants-slow-disks",
    # gets and pulls
    "health.work_queue: BURST SHORT_WAIT _MAX_BYTES": "gets-slow-disk gets-member devices-local",
    "jetstream.streams.direct: _MAX_RUNNING _FEW_BEHIND _MAX_GETS_BEHIND": "gets-slow-disk",
    "jetstream.streams.direct: _MOST_BEHIND": "gets-large gets-slow-link",
    "connection.read_window: _MIN_WINDOW _MAX_IN_TRANSIT _PROGRESS_TIMEOUT": (
        "gets-gateway gets-member gets-workers gets-slow-link jobs-leaf"
    ),
    "jetstream.consumers.inbox: _PULLS": "jobs-leaf",
    "jetstream.consumers.consumer: _UNCHECKED": "bulk-slow-disk",
    # publishers and slow readers
    "connection.backpressure: FULL MIN_RATE PROGRESS_TIMEOUT": (
        "burst-local feed-slow-client service-slow-client"
    ),
    "connection.backpressure: _FULL_FOR_LINKS _FULL_FOR_WORKERS WORKER_ROUTE_FULL _LIFETIME": (
        "feed-slow-member feed-workers feed-gateway service-slow-member service-workers"
        " burst-slow-link"
    ),
    "values.jetstream: CONGESTED HOLD_SECONDS": "stored-feed-slow-member bulk-slow-link",
    "launch.workers.routes: _PATIENCE": "burst-workers applications-workers",
    # streams and their disks
    "jetstream.store.files.backlog: BUDGET": "bulk-slow-disk",
    "jetstream.store.proposals: UNDER_WAY _FULL": "bulk-slow-disks",
    "jetstream.replicas.leadership: MOST_UNCOMMITTED": "bulk-member bulk-slow-disks",
    "jetstream.disk_watch: _HARMLESS _HANGING": "bulk-slow-disks tenants-slow-disks",
    "consensus.limits: HostLimits": "bulk-member bulk-slow-disks",
    "consensus.flow: _LEAST_WINDOW _HORIZON": "bulk-member",
    "jetstream.streams.memory_budget: _PROCESS _MEMBER": (
        "registry-small cache-small invoices-small registry-small-member cache-small-member"
    ),
    # connections and logins
    "transport.accepting: _MOST _MOST_SHARED": "devices-local applications-workers",
    "transport.tcp: BACKLOG": "devices-local",
    "transport.admission: AT_ONCE IN_CROWD HANDSHAKES": "applications-tls",
    "transport.handshake_pace: _LEAST _MOST _MULTIPLE": "applications-tls",
    "transport.admission: ANSWERS SESSION_PLACES DEAD STANDING LONGEST_WAIT": (
        "applications-passwords devices-slow-disk devices-haproxy"
    ),
    "auth.slowwork: PARALLEL PER_HOST IN_ALL": "applications-passwords",
    # MQTT
    "mqtt.clients.protocol: _CONNECT_SECONDS": "devices-slow-disk",
    "mqtt.clients.takeovers: _LONGEST": "devices-haproxy",
    "mqtt.channel: WILL_GRACE WILL_WAIT PATIENCE": "devices-haproxy",
    "mqtt.publisher: _TIMEOUT": "devices-slow-disk",
    "mqtt.store.retained: _MAX_RUNNING _MAX_WAIT_SHARE": "devices-local devices-haproxy",
    # HTTP
    "http_gateway.arguments: _TIMEOUT": "webhooks-local",
    "http_gateway.channel: _SMALL": "webhooks-local",
    "http_gateway.unauthenticated: _BUDGET": "webhooks-local",
}

_MEMORY = "It bounds memory, far above what thousands of ordinary requests or connections take."
_FAULT = "Only a dead peer or a hung disk reaches it; tests/faults and the simulation have those."
_OPERATION = "It applies to restarts, handovers and reloads, which tests/operations runs."
_OPTION = "It needs an option or a feature that is off by default."
_NO_REFERENCE = "nats-server lacks the feature, so there is nothing to compare."

#: Why no row comes near the others.
OUT_OF_REACH = {
    "jetstream.admission: _MAX_QUEUED_BYTES": _MEMORY,
    "jetstream.routing.router: _MAX_HELD_BYTES": _MEMORY,
    "jetstream.routing.ordering: _MAX_ORIGINALS": _MEMORY,
    "jetstream.consumers.consumer: _MAX_CONFIRMATIONS": _MEMORY,
    "jetstream.streams.batches: _LARGEST _LARGEST_ALL": _MEMORY,
    "values.jetstream: MOST_HOLDS": _MEMORY,
    "mqtt.store.bridge: MAX_WAITING_BYTES": _MEMORY,
    "mqtt.clients.subscriptions: MAX_FILTERS": _MEMORY,
    "mqtt.pieces: _MOST _MOST_BYTES": _MEMORY,
    "transport.websocket: MAX_REQUESTS": _MEMORY,
    "jetstream.streams.memory_budget: RESERVE": "It applies only beyond the memory budget.",
    "parts.replication: _ENTRY_SHARE": _FAULT,
    "jetstream.lifecycle.members: PATIENCE": _FAULT,
    "mqtt.channel: SILENCE": _FAULT,
    "parts.freezes: _LONGEST_BACKOFF": "It applies only after a server has stood still for 4.5 s.",
    "cluster.leafnodes.protocol: OUTAGE_TIMEOUT": _FAULT,
    "consensus.requests: _IN_FLIGHT _MAX_QUEUED _PATIENCE": _FAULT,
    "launch.workers.requests: _TIMEOUT": _FAULT,
    "jetstream.store.files.commit: _COMPACTION": "It applies only just before a disk is full.",
    "jetstream.replicas.handover: _STEP_TIMEOUT _BACKLOG _MAX_PULLS": _OPERATION,
    "jetstream.replicas.handover_buffer: _BACKLOG_TIMEOUT": _OPERATION,
    "cluster.fences: _MAX_OPEN": _OPERATION,
    "cluster.relay: _SILENCE _REQUESTS _TOKENS": _OPERATION,
    "client.reauthentication: IN_FLIGHT GRACE": _OPERATION,
    "parts.jetstream: _INTRODUCTION": _OPERATION,
    "hooks.limits: MAX_WAIT": _OPTION,
    "client.grant_probes: _MOST_WAITING _MOST_STEPS": _OPTION,
    "auth.oidc.keys: TIMEOUT PAUSE": _OPTION,
    "auth.jwt.lookup: _MAX_FETCHES": _OPTION,
    "parts.account_announcements: _PATIENCE": _OPTION,
    "jetstream.store.postgresql.disk: MOST_WAITING": _OPTION,
    "jetstream.consumers.retries: MAX_UNCOUNTED": _OPTION,
    "http_gateway.session: _MOST_UNREAD": _NO_REFERENCE,
    "http_gateway.channel: _HEAD _BODY _IDLE": _NO_REFERENCE,
    "connection.backpressure: _MAX_SIGNALS": "Beyond it, a publisher is slowed less, not more.",
    "mqtt.clients.session: _WINDOW_BYTES": "It paces only the device that is behind.",
    "parts.websocket: HANDSHAKE_SECONDS": "A client sends its request at once, in one packet.",
    "monitor.ports: MAX_CONNECTIONS REQUEST_SECONDS": "A server has only a few monitors.",
    "system.requests: _MAX_RUNNING": "Only operators and their few monitors make these requests.",
}
