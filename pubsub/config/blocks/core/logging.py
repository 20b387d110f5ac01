"""The rows about the log."""

from __future__ import annotations

from pubsub.config.row import Flag, Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS"]

ROWS = (
    Option(
        "log_file",
        K.STRING,
        "File to redirect log output",
        aliases=("logfile",),
        reloadable=True,
        flag=Flag(("l", "log"), "<file>", "Logging"),
    ),
    Option(
        "logtime",
        K.BOOL,
        "Timestamp log entries",
        reloadable=True,
        flag=Flag(("T", "logtime"), "", "Logging"),
    ),
    Option(
        "logtime_utc",
        K.BOOL,
        "Timestamps in UTC instead of local timezone",
        since="2.10",
        reloadable=True,
        flag=Flag(("logtime_utc",), "", "Logging"),
    ),
    Option(
        "log_format",
        K.CHOICE,
        "Log text lines like nats-server, or one JSON object per line",
        choices=("text", "json"),
        own=True,
        reloadable=True,
        flag=Flag(("log_format",), "<text|json>", "Logging"),
    ),
    Option(
        "syslog",
        K.BOOL,
        "Log to syslog",
        reloadable=True,
        flag=Flag(("s", "syslog"), "", "Logging"),
    ),
    Option(
        "remote_syslog",
        K.STRING,
        "Syslog server addr (udp://localhost:514)",
        reloadable=True,
        flag=Flag(("r", "remote_syslog"), "<addr>", "Logging"),
    ),
    Option(
        "debug",
        K.BOOL,
        "Enable debugging output",
        reloadable=True,
        flag=Flag(("D", "debug"), "", "Logging"),
    ),
    Option(
        "trace",
        K.BOOL,
        "Trace the raw protocol",
        reloadable=True,
        flag=Flag(("V", "trace"), "", "Logging"),
    ),
    Option(
        "trace_verbose",
        K.BOOL,
        "Verbose trace (traces system account as well); sets trace",
        reloadable=True,
    ),
    Option(
        "trace_headers",
        K.BOOL,
        "Trace the headers of messages, not their payload; sets trace",
        since="2.12",
        reloadable=True,
    ),
    Option(
        "verbose_trace",
        K.ACTION,
        "Verbose trace (traces system account as well)",
        flag=Flag(("VV",), "", "Logging"),
    ),
    Option(
        "debug_and_trace",
        K.ACTION,
        "Debug and trace",
        flag=Flag(("DV",), "", "Logging"),
    ),
    Option(
        "debug_and_verbose_trace",
        K.ACTION,
        "Debug and verbose trace (traces system account as well)",
        flag=Flag(("DVV",), "", "Logging"),
    ),
    Option(
        "log_size_limit",
        K.SIZE,
        "Logfile size limit; 0 for none",
        aliases=("logfile_size_limit",),
        unit="bytes",
        go_name="LogSizeLimit",
        flag=Flag(("log_size_limit",), "<limit>", "Logging"),
    ),
    Option(
        "logfile_max_num",
        K.INTEGER,
        "Rotated log files to keep, the current one included; 0 for all",
        aliases=("log_max_num",),
        since="2.10",
        go_name="LogMaxFiles",
    ),
    Option(
        "max_traced_msg_len",
        K.INTEGER,
        "Maximum printable length for traced messages; 0 for unlimited",
        unit="bytes",
        reloadable=True,
        flag=Flag(("max_traced_msg_len",), "<len>", "Logging"),
    ),
    Option(
        "log_stalls",
        K.DURATION,
        "Log any function that delays all clients for at least this time; 0 to disable",
        unit="seconds",
        own=True,
        reloadable=True,
        minimum=0,
    ),
)
