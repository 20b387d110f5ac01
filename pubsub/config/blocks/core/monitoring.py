"""The rows about the monitoring port."""

from __future__ import annotations

from pubsub.config.row import Flag, Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS"]

ROWS = (
    Option(
        "http",
        K.ADDRESS,
        "Address for monitoring over HTTP",
        attribute="http_host",
        go_name="HTTPHost",
    ),
    Option(
        "https",
        K.ADDRESS,
        "Address for monitoring over HTTPS; needs tls",
        attribute=None,
    ),
    Option(
        "http_port",
        K.PORT,
        "Use port for http monitoring",
        aliases=("monitor_port",),
        go_name="HTTPPort",
        flag=Flag(("m", "http_port"), "<port>"),
    ),
    Option(
        "https_port",
        K.PORT,
        "Use port for https monitoring",
        go_name="HTTPSPort",
        flag=Flag(("ms", "https_port"), "<port>"),
    ),
    Option(
        "http_base_path",
        K.STRING,
        "Prefix of the paths of the monitoring pages",
        since="2.2",
        go_name="HTTPBasePath",
    ),
    Option(
        "http_debug",
        K.BOOL,
        "Page /debug for operators in http_users: stalls, delayed calls, CPU time and memory by "
        "function",
        own=True,
        reloadable=True,
    ),
    Option(
        "http_login",
        K.BOOL,
        "Let NATS users log in to the dashboard, to read and change streams",
        own=True,
        reloadable=True,
    ),
    Option(
        "http_login_origins",
        K.STRINGS,
        "URLs of the dashboard at which browsers on other machines may log in",
        own=True,
        reloadable=True,
    ),
    Option(
        "max_metric_series",
        K.INTEGER,
        "Maximum number of series on /metrics for accounts, servers, streams and consumers",
        own=True,
        reloadable=True,
        minimum=0,
    ),
)
