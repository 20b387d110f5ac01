"""The rows about the server as a process: its name, files, plugins, end, and flags that act."""

from __future__ import annotations

from pubsub.config.row import Flag, Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS"]

#: Flags that are not options; pubsub.config.flags refers to them by their paths.
_ACTIONS = (
    Option(
        "config_file",
        K.ACTION,
        "Configuration file",
        flag=Flag(("c", "config"), "<file>"),
    ),
    Option("test", K.ACTION, "Test configuration and exit", flag=Flag(("t",))),
    Option(
        "signal",
        K.ACTION,
        "Send signal to a running server (ldm, stop, quit, term, reopen, reload); "
        "<pid> is a PID, the path to a PID file, or the start of PIDs and *",
        flag=Flag(("sl", "signal"), "<signal>[=<pid>]"),
    ),
    Option("help", K.ACTION, "Show this message", flag=Flag(("h", "help"), "", "Common")),
    Option("version", K.ACTION, "Show version", flag=Flag(("v", "version"), "", "Common")),
    Option("help_tls", K.ACTION, "TLS help", flag=Flag(("help_tls",), "", "Common")),
)

#: Far more than the cores of any machine that this server can use: each worker has a route to each
#: other one.
_MOST_WORKERS = 64

ROWS = (
    Option(
        "workers",
        K.COUNT,
        "Number of processes that serve clients together as one server; auto for one per core",
        own=True,
        minimum=1,
        maximum=_MOST_WORKERS,
        go_name="Workers",
        flag=Flag(("workers",), "<number>"),
    ),
    Option(
        "memory_limit",
        K.SIZE,
        "Hard limit of memory, which gives keys, ids and memory streams a budget; 0 for that of "
        "the cgroup (unless embedded), -1 for none",
        unit="bytes",
        minimum=-1,
        own=True,
        reloadable=True,
    ),
    Option(
        "pid_file",
        K.STRING,
        "File to store PID",
        aliases=("pidfile",),
        reloadable=True,
        flag=Flag(("P", "pid"), "<file>"),
    ),
    Option(
        "ports_file_dir",
        K.STRING,
        "Creates a ports file in the specified directory (<executable_name>_<pid>.ports)",
        reloadable=True,
        flag=Flag(("ports_file_dir",), "<dir>"),
    ),
    Option(
        "lame_duck_duration",
        K.STRICT_DURATION,
        "Duration of lame duck mode, in which all clients are closed; at least 30 s",
        unit="seconds",
        zero_is_default=True,
        go_name="LameDuckDuration",
    ),
    Option(
        "lame_duck_grace_period",
        K.STRICT_DURATION,
        "Delay before lame duck mode closes the first client",
        unit="seconds",
        minimum=0,
        zero_is_default=True,
        go_name="LameDuckGracePeriod",
    ),
    Option(
        "server_tags",
        K.STRINGS,
        "Tags of this server, shown by monitoring",
        since="2.2",
        reloadable=True,
    ),
    Option(
        "server_metadata",
        K.MAP,
        "Your own names and values, shown by monitoring",
        since="2.12",
        reloadable=True,
    ),
    Option("server_metadata.*", K.STRING, "The value", attribute=None),
    Option(
        "feature_flags",
        K.MAP,
        "Enable or disable JetStream behaviours; shown by monitoring",
        since="2.14",
        reloadable=True,
    ),
    Option(
        "feature_flags.js_ack_fc_v2",
        K.BOOL,
        "Send the subjects for acknowledgements and flow control with the domain and a hash of the "
        "account; both forms are always accepted",
        default=False,
        attribute=None,
    ),
    Option(
        "feature_flags.js_api_reply_v2",
        K.BOOL,
        "Mirrors and sources request their consumers with reply subjects that contain domain, "
        "account, stream and consumer",
        default=False,
        attribute=None,
    ),
    Option(
        "feature_flags.js_raft_delete_range",
        K.BOOL,
        "No effect: it applies only to the replicas of nats-server",
        default=True,
        attribute=None,
    ),
    Option(
        "feature_flags.js_snapshot_sources",
        K.BOOL,
        "No effect: it applies only to the replicas of nats-server",
        default=False,
        attribute=None,
    ),
    Option("feature_flags.*", K.BOOL, "Unknown flags are logged and ignored", attribute=None),
    Option(
        "prof_port",
        K.PORT,
        "Profiling HTTP port",
        go_name="ProfPort",
        flag=Flag(("profile",), "<port>", "Profiling"),
    ),
    Option(
        "prof_block_rate",
        K.INTEGER,
        "Tunes a profile of Go; has no effect here, and is logged",
        default=0,
        since="2.10",
        attribute=None,
        reloadable=True,
    ),
    *_ACTIONS,
)
