"""The table that defines health: each condition, the checks that it fails, and its remedy.

``/healthz``, the metrics, the dashboard and the manual read it. To report something new, add a row,
return ``ROW.problem(text)`` from a ``problems()`` method, and run ``python -m docs.refresh``.

Three rules decide what a row fails. A supervisor kills a server that fails liveness or startup, so
a fault of a disk or of one stream fails neither. Whatever keeps new clients out fails readiness. A
problem of another server fails nothing here: it is a warning.
"""

from __future__ import annotations

from enum import Enum
from typing import NamedTuple

from pubsub.health.recent_events import RecentEvents
from pubsub.store_interfaces import StoreProblem

__all__ = [
    "CONDITIONS",
    "HealthCheck",
    "HealthCondition",
    "HealthProblem",
    "RecentProblems",
    "classified",
]


class HealthCheck(Enum):
    """A question about a server, and the parameter of ``/healthz`` that selects it."""

    #: a supervisor restarts a server that fails it
    LIVENESS = "js-enabled-only", "Is the process alive?"
    #: a server that fails it gets no new clients
    READINESS = "js-server-only", "Can this server take clients?"
    #: a rolling upgrade waits for it
    STARTUP = "startup", "Has it caught up, and does it serve clients?"
    #: plain ``/healthz``, which calls for an operator
    ALERT = "", "Does an operator need to act?"

    def __init__(self, parameter: str, question: str) -> None:
        self.parameter, self.question = parameter, question

    @property
    def path(self) -> str:
        """The path and the query of a probe."""
        return f"/healthz?{self.parameter}=true" if self.parameter else "/healthz"


LIVENESS, READINESS, STARTUP, ALERT = HealthCheck


class HealthCondition(NamedTuple):
    """A kind of problem: a row of the server's table, or a plugin's own."""

    #: in ``/healthz`` and in the metrics
    name: str
    #: the checks that it fails; the others pass, and show it as a warning
    fails: tuple[HealthCheck, ...]
    #: one sentence for the documentation
    meaning: str
    #: what an operator can do
    remedy: str

    def problem(
        self, text: str, account: str = "", stream: str = "", unopened: bool = False
    ) -> HealthProblem:
        """One occurrence, with the fields of :class:`~pubsub.store_interfaces.StoreProblem`."""
        problem = HealthProblem(text, account, stream, unopened)
        problem.condition = self
        return problem


#: all rows, in the order of the manual
CONDITIONS: list[HealthCondition] = []


def _row(name: str, fails: tuple[HealthCheck, ...], meaning: str, remedy: str) -> HealthCondition:
    CONDITIONS.append(HealthCondition(name, fails, meaning, remedy))
    return CONDITIONS[-1]


# clients

NOT_RUNNING = _row(
    "not_running",
    (LIVENESS, READINESS, STARTUP, ALERT),
    "The server is starting or stopping.",
    "Wait. If it lasts, read the log and restart the server.",
)
NOT_LISTENING = _row(
    "not_listening",
    (READINESS, STARTUP, ALERT),
    "The client port is closed, as in lame duck mode.",
    "Use other servers, and start this one again when it has stopped.",
)
OPERATOR_INVALID = _row(
    "operator_invalid",
    (READINESS, STARTUP, ALERT),
    "No trusted operator has a valid JWT, so no client can log in.",
    "Renew the JWT and reload, or correct the clock.",
)
CONNECTION_LIMIT = _row(
    "connection_limit",
    (READINESS, ALERT),
    "The server has reached max_connections.",
    "Raise max_connections and reload, or add servers.",
)
NOT_ACCEPTING = _row(
    "not_accepting",
    (READINESS, ALERT),
    "New connections wait: file descriptors have run out, or a worker is down.",
    "Raise the limit of open files and restart, or kill a worker that hangs. The log has details.",
)

# catching up

JETSTREAM_OFF = _row(
    "jetstream_off",
    (STARTUP, ALERT),
    "JetStream could not start, is suspended, or waits to join its cluster.",
    "Follow the error: it names the servers to start or wait for, or what to correct.",
)
NO_META_LEADER = _row(
    "no_meta_leader",
    (STARTUP, ALERT),
    "The server has no contact with a meta leader.",
    "Check the routes of this server, and start a majority of the servers. If a majority came "
    "back with empty disks, stop a server that has the data, and run pubsub-admin force --streams "
    "there.",
)
CATCHING_UP = _row(
    "catching_up",
    (STARTUP, ALERT),
    "The catalog or a replica has not caught up since the start, stays behind, or is rebuilt.",
    "Wait, and stop no other server meanwhile. If it lasts, check the network and the disk, and "
    "start missing servers or peer-remove those that are gone for good.",
)
PART_BUSY = _row(
    "part_busy",
    (STARTUP, ALERT),
    "A declared stream is being applied, or another server part is still at work.",
    "Wait. If it lasts, remove the cause that the error names.",
)

# faults of this server

DISK_FULL = _row(
    "disk_full",
    (ALERT,),
    "The disk is full.",
    "Purge or delete streams, or enlarge the volume.",
)
DISK_SLOW = _row(
    "disk_slow",
    (ALERT,),
    "The disk hangs, or is far slower than those of the other servers.",
    "Take other load off the disk, or replace it.",
)
WRITE_FAILED = _row(
    "write_failed",
    (ALERT,),
    "A stream, a replica, the catalog or the Raft log cannot be written or synced.",
    "Free space, or repair the disk. Restart the server if the error stays.",
)
STORAGE_LIMIT = _row(
    "storage_limit",
    (ALERT,),
    "Replicas have grown far beyond the storage limit of the server.",
    "Raise the limit, or move streams to other servers.",
)
STORE_FAULT = _row(
    "store_fault",
    (ALERT,),
    "A store or a stream reports a fault, such as corrupt data or an unreachable database.",
    "Remove the cause that the error names. A corrupt replica is rebuilt automatically; for other "
    "corrupt data, stop the server and run pubsub-admin repair.",
)
STREAM_UNOPENED = _row(
    "stream_unopened",
    (ALERT,),
    "A stream cannot be opened.",
    "Remove the cause that the error names and restart the server, or restore a backup.",
)
REPLICA_FAILED = _row(
    "replica_failed",
    (ALERT,),
    "A replica has stopped, has lost messages, or has no leader although its servers are up.",
    "Remove the cause that the error names and restart the server, or peer-remove the replica.",
)
COPY_SET_ASIDE = _row(
    "copy_set_aside",
    (ALERT,),
    "The cluster does not use a copy of a stream that this server had.",
    "Recover what you need from lost+found, and remove the notice that the error names.",
)
ACCOUNT_UNKNOWN = _row(
    "account_unknown",
    (ALERT,),
    "An account has streams, but is not configured, or its JWT cannot be fetched.",
    "Add the account and reload, or fix the resolver.",
)
PART_FAILED = _row(
    "part_failed",
    (ALERT,),
    "A declared stream cannot be created, or MQTT or another server part reports a fault.",
    "Correct the configuration or the limit that the error names, and reload.",
)

# warnings

STREAM_UNAVAILABLE = _row(
    "stream_unavailable",
    (),
    "A replica, a declared stream or MQTT sessions wait for other servers.",
    "Start or repair those servers, or peer-remove the ones that are gone for good.",
)
REPLICAS_MISSING = _row(
    "replicas_missing",
    (),
    "An imported stream has one replica, and cannot get its former number.",
    "Add servers or space, or give the stream another number of replicas.",
)
SECOND_STORE = _row(
    "second_store",
    (),
    "At its start, this server found a store in the temporary directory that it does not serve.",
    "Back up its streams before a reboot deletes them. Then delete it, and restart the server.",
)
MEMBER_OFFLINE = _row(
    "member_offline",
    (),
    "A member of the cluster has been offline for 30 seconds, so the meta group can take fewer"
    " failures.",
    "Start it. If it is gone for good, as after a scale-down, run the peer-remove command that the"
    " warning names.",
)
API_OVERLOADED = _row(
    "api_overloaded",
    (),
    "JetStream API requests of an account were refused within the last 30 seconds.",
    "Make the named client send fewer requests and retry with a backoff, or spread the streams over"
    " more servers. If only one stream is affected, check its leader and disk.",
)
QUEUE_OVERLOADED = _row(
    "queue_overloaded",
    (),
    "A full queue has refused requests or dropped messages within the last 30 seconds.",
    "Make clients wait for their answers and retry with a backoff. If a stream is named, check its"
    " disk and its replicas.",
)
PUBLISHERS_SLOWED = _row(
    "publishers_slowed",
    (),
    "A client, a link or a stream has slowed down publishers within the last 30 seconds.",
    "After a burst, this is harmless. If it lasts, speed up or disconnect the named client, or"
    " check the bandwidth of the link or the disk of the stream.",
)
LATE_MESSAGES_DROPPED = _row(
    "late_messages_dropped",
    (),
    "In the last minute, a new leader has dropped messages or API requests that were sent before"
    " its election, or this server some that have waited while it was frozen. No acknowledged"
    " message is lost.",
    "Check the connections to the other servers, or find out what has stopped this one. Make"
    " publishers retry unacknowledged messages with the same Nats-Msg-Id.",
)
HANDOVER_FAILED = _row(
    "handover_failed",
    (),
    "In the last minute, a planned change of a stream's leader may have lost in-flight messages."
    " No acknowledged message is lost.",
    "Retry unacknowledged messages with the same Nats-Msg-Id. Check the load, the disks and the"
    " connections before the next step-down or restart.",
)
SYNC_FAILED = _row(
    "sync_failed",
    (),
    "In the last minute, the disk has failed to write or sync a file, and the store has gone on.",
    "Check the disk: the next failure may stop a stream.",
)
ARCHIVE_LEFTOVERS = _row(
    "archive_leftovers",
    (),
    "Segments that no stream needs stay in the archive: their removal fails, or the store is a"
    " copy.",
    "Restore the archive, or grant the permission that the warning names. In a store that replaces"
    " its original, run pubsub-admin orphans --take-over.",
)
LIMIT_REACHED = _row(
    "limit_reached",
    (),
    "An account has no room for connections, MQTT sessions or retained messages, or a consumer none"
    " for the lines of its turns and priorities. Or, in the last minute, a client was rejected at a"
    " storage or consumer limit, or by a full bucket or a full stream with quotas.",
    "Remove what is not needed, or raise the limit that the warning names. Set limits for each"
    " user.",
)
CHANGE_REJECTED = _row(
    "change_rejected",
    (),
    "A declared stream or consumer was not changed to match its entry.",
    "Correct the entry, or make the change with the JetStream API. Then reload.",
)
CONFIG_DRIFT = _row(
    "config_drift",
    (),
    "A declared stream or consumer differs from its entry, or was deleted.",
    "Undo the change with the JetStream API, or edit the entry. A reload creates what is missing.",
)
HUB_DISCONNECTED = _row(
    "hub_disconnected",
    (),
    "A hub of this leaf node is not connected.",
    "Check the hub, the network, and the URL and credentials of the remote.",
)
COPYING_BLOCKED = _row(
    "copying_blocked",
    (),
    "A message of an origin does not arrive or cannot be stored, or a mirror has diverged.",
    "Raise the limit that the error names, or create the mirror again.",
)
DEAD_LETTERS_BLOCKED = _row(
    "dead_letters_blocked",
    (),
    "The dead letters of a consumer cannot be stored, or have no receiver.",
    "Create or repair the stream for their subject, unless the error names a limit or a remedy.",
)
MEMORY_LOW = _row(
    "memory_low",
    (),
    "Streams use over 80% of their memory budget, or the process uses over 90% of physical memory, "
    "of its cgroup's limit, of memory_limit or of GOMEMLIMIT.",
    "Purge the streams that the log names, or raise the limit.",
)
CERTIFICATE_EXPIRED = _row(
    "certificate_expired",
    (),
    "The TLS certificate of the client port has expired.",
    "Renew the certificate and reload.",
)
LINK_UNTRUSTED = _row(
    "link_untrusted",
    (),
    "A route or gateway began with a certificate whose authority has left ca_file since.",
    "It is closed after 25 seconds, unless its server passes a new handshake. To keep it, renew"
    " that server's certificate and reload it.",
)
STRANGER_REFUSED = _row(
    "stranger_refused",
    (),
    "In the last minute, a route or gateway without a login came from an unlisted address.",
    "If it is your server, list its address in routes or gateways, or give all servers"
    " authorization or tls with ca_file in that block. allow_anonymous: true admits anybody.",
)
LOGINS_UNCHECKED = _row(
    "logins_unchecked",
    (),
    "A change could not be applied to some logins, which keep their old permissions meanwhile.",
    "Restore the auth callout service, or the service of the plugin. The log has the error.",
)
PLUGIN_FAILED = _row(
    "plugin_failed",
    (),
    "In the last minute, a plugin has failed to check a login or a message, or had too much work"
    " for its threads. Clients were told to try again.",
    "Restore the service that the plugin needs, or correct the plugin. The log has the error.",
)
ISSUER_UNAVAILABLE = _row(
    "issuer_unavailable",
    (),
    "The keys of an OIDC issuer cannot be fetched. Logins use the cached keys, if there are any.",
    "Restore the identity provider, or correct the URL or the certificate that the error names.",
)
GRANTS_UNSUPPORTED = _row(
    "grants_unsupported",
    (),
    "In the last minute, another server has ignored the JetStream requests of users with grants.",
    "Run pubsub 0.4 or later there, and allow $JS.API.STREAM.GRANTED.> on the links to it.",
)
LOG_BEHIND = _row(
    "log_behind",
    (),
    "The log cannot be written fast enough, and lines are dropped.",
    "Check the disk or the reader of the log, or turn debug and trace off.",
)


class HealthProblem(StoreProblem):
    """A problem with its condition. That is no field, since plugins may unpack the tuple."""

    #: its kind
    condition = STORE_FAULT


def classified(problem: StoreProblem, default: HealthCondition = STORE_FAULT) -> HealthProblem:
    """Give a problem a row, unless it has one. Those of stores and plugins need not."""
    if isinstance(problem, HealthProblem):
        return problem
    return (STREAM_UNOPENED if problem.unopened else default).problem(*problem)


class RecentProblems(RecentEvents[HealthProblem, None]):
    """Shows past events for a minute."""

    def add(self, problem: HealthProblem) -> None:
        """Show an event, or extend the time of an equal one."""
        self.put(problem, None)

    def problems(self) -> list[HealthProblem]:
        """The warnings of ``/healthz``."""
        return [each for each, _ in self.items()]
