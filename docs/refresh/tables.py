"""The tables of the manual that are made from the code."""

from __future__ import annotations

import dataclasses
import inspect
from collections.abc import Iterable, Sequence

from docs.refresh.classes import attributes, plain
from pubsub import errors
from pubsub.config.flags import PROGRAM
from pubsub.config.help import usage
from pubsub.config.table import TABLE
from pubsub.health.conditions import CONDITIONS, HealthCheck
from pubsub.jetstream import errors as api_problems
from pubsub.jetstream.api.dispatcher import PREFIX, ROWS
from pubsub.jetstream.consumers import rules as consumer_rules
from pubsub.jetstream.consumers.config import ACK_EXPLICIT, ConsumerConfig
from pubsub.jetstream.errors import Problem
from pubsub.jetstream.fields import JsonFields
from pubsub.jetstream.limits import ServerLimits
from pubsub.jetstream.streams import rules as stream_rules
from pubsub.jetstream.streams.config import StreamConfig
from pubsub.monitor.metrics.page import GROUPS
from pubsub.steps import complete
from pubsub.values.jetstream import NO_LIMITS

__all__ = [
    "api_errors",
    "api_subjects",
    "client_errors",
    "consumer_fields",
    "flags",
    "health_checks",
    "health_conditions",
    "metrics",
    "stream_fields",
    "unsupported_options",
]


def _table(widths: str, head: Sequence[str], rows: Iterable[Sequence[str]]) -> list[str]:
    lines = [".. list-table::", "   :header-rows: 1", f"   :widths: {widths}", ""]
    for row in (head, *rows):
        first, *others = row
        lines += [f"   * - {first}", *(f"     - {other}".rstrip() for other in others)]
    return lines


# options and flags


def flags() -> list[str]:
    """What ``pubsub-server --help`` prints."""
    lines = usage(PROGRAM).strip("\n").splitlines()
    return [".. code-block:: text", "", *(f"   {line}".rstrip() for line in lines)]


def _everywhere(path: str) -> str:
    """What is in every ``tls`` block alike need not be named for each of them."""
    parts = path.split(".")
    if len(parts) > 1 and parts[-2] in ("tls", "resolver_tls"):
        return f"``{parts[-1]}`` of any ``tls``"
    return f"``{path}``"


def unsupported_options() -> list[str]:
    """One row for each feature that does not exist yet: the options that ask for it."""
    options: dict[str, dict[str, None]] = {}
    refused = {row.path for row in TABLE if row.unsupported}
    for row in TABLE:
        # inside of a refused block nothing needs to be named
        if row.unsupported and row.parent not in refused:
            options.setdefault(row.unsupported, {})[_everywhere(row.path)] = None
    rows = [(name[0].upper() + name[1:], ", ".join(paths)) for name, paths in options.items()]
    return _table("30 70", ("Feature", "Options"), rows)


# protocols and monitoring


def client_errors() -> list[str]:
    """One row for each fault of a peer: what it is sent, why it is closed, what it means."""
    found = (getattr(errors, name) for name in errors.__all__)
    faults = {one for one in found if inspect.isclass(one) and issubclass(one, errors.ClientFault)}
    faults.remove(errors.ClientFault)
    rows = []
    for fault in sorted(faults, key=lambda fault: (fault.closed_state is None, fault.__name__)):
        wire = fault.wire or getattr(fault, "template", "").replace("%s", '"<subject>"')
        when = plain(" ".join((inspect.getdoc(fault) or "").partition("\n\n")[0].split()))
        closes = fault.closed_state.value if fault.closed_state else "stays open"
        rows.append((f"``{wire}``" if wire else "nothing", when, closes, f"``{fault.__name__}``"))
    return _table("30 30 20 20", ("Sent in ``-ERR``", "When", "Closes, with reason", "Class"), rows)


def health_checks() -> list[str]:
    """The questions that ``/healthz`` answers."""
    rows = [(each.name.lower(), f"``{each.path}``", each.question) for each in HealthCheck]
    return _table("15 40 45", ("Check", "Path", "Question"), rows)


def health_conditions() -> list[str]:
    """Each condition with the checks that it fails."""
    rows = []
    for each in CONDITIONS:
        fails = ", ".join(check.name.lower() for check in each.fails) or "none"
        rows.append((f"``{each.name}``", fails, each.meaning, each.remedy))
    return _table("18 14 34 34", ("Condition", "Fails", "Meaning", "Remedy"), rows)


def metrics() -> list[str]:
    """A heading, the labels, and a row for each metric of each kind of object."""
    lines: list[str] = []
    for group in GROUPS:
        labels = ", ".join(f"``{label}``" for label in group.labels) or "none"
        limited = " The number of series is limited." if group.count is not None else ""
        lines += [group.title, "-" * len(group.title), "", f"Labels: {labels}.{limited}", ""]
        rows = [(f"``{each.name}``", each.kind, each.description) for each in group.metrics]
        lines += [*_table("50 12 38", ("Name", "Type", "Meaning"), rows), ""]
    return lines


# JetStream


def _fields(kind: type[JsonFields], filled: JsonFields) -> list[str]:
    """Each field with its meaning, which is its comment, and what a request without it gets."""
    comments = {name: text for name, _, text in attributes(kind)}
    rows = []
    for field in dataclasses.fields(kind):
        wire = field.metadata["json"]
        value = wire.write(getattr(filled, field.name)) if getattr(filled, field.name) else ""
        rows.append((f"``{wire.name}``", f"``{value}``" if value else "", comments[field.name]))
    return _table("22 18 60", ("Field", "Default", "Meaning"), rows)


def _example_stream() -> StreamConfig:
    """A stream with all defaults."""
    return complete(stream_rules.check_stream(StreamConfig("EXAMPLE"), NO_LIMITS, ServerLimits()))


def stream_fields() -> list[str]:
    """The fields of a stream, with the defaults of one that only has a name."""
    return _fields(StreamConfig, _example_stream())


def consumer_fields() -> list[str]:
    """The fields of a consumer, with the defaults of a durable one with acknowledgements."""
    wanted = ConsumerConfig(ack_policy=ACK_EXPLICIT)
    filled = consumer_rules.check_consumer(wanted, _example_stream(), NO_LIMITS, ServerLimits())
    return _fields(ConsumerConfig, complete(filled))


def api_subjects() -> list[str]:
    """The requests, and what they are about."""
    rows = [(f"``{PREFIX}{row.subject}``", f"``{row.type}_response``") for row in ROWS]
    return _table("60 40", ("Subject", "Type of the answer"), rows)


#: The names of the errors that have no fixed text.
_ERROR_NAMES = {
    api_problems.CLUSTER_NO_PEERS: "No suitable server for a replica or leader",
    api_problems.CONSUMER_CREATE: "Consumer creation or update failed",
    api_problems.MIRROR_CONSUMER_SETUP_FAILED: "A mirror cannot read its origin",
    api_problems.RAFT_GENERAL: "Raft operation rejected",
    api_problems.SOURCE_CONSUMER_SETUP_FAILED: "A source cannot read its origin",
    api_problems.STREAM_ASSIGNMENT: "Stream assignment failed",
    api_problems.STREAM_CREATE: "Stream creation failed",
    api_problems.STREAM_DELETE: "Stream deletion failed",
    api_problems.STREAM_GENERAL_ERROR: "General stream error, such as a get from a diverged mirror",
    api_problems.STREAM_INVALID_CONFIG: "Invalid stream or consumer configuration",
    api_problems.STREAM_LIMITS: "Stream limits exceeded",
    api_problems.STREAM_MSG_DELETE_FAILED: "Message deletion failed or not permitted",
    api_problems.STREAM_TEMPLATE_CREATE: "Stream template creation failed",
    api_problems.STREAM_TEMPLATE_DELETE: "Stream template deletion failed",
    api_problems.STREAM_UPDATE: "Stream update failed",
    api_problems.STREAM_STORE_FAILED: "The stream is full, or its store has failed",
    api_problems.CONSUMER_INVALID_POLICY: "Invalid consumer policy",
    api_problems.STREAM_PURGE_FAILED: "Purge invalid or not permitted",
    api_problems.STREAM_ROLLUP_FAILED: "Rollup invalid or not permitted",
}


def _description(problem: Problem) -> str:
    if problem.text == "{}":
        return f"*{_ERROR_NAMES[problem]}*"
    return problem.text.replace("{}", "…").replace("*", "\\*")


def api_errors() -> list[str]:
    """All errors, by number."""
    problems = {each for each in vars(api_problems).values() if isinstance(each, Problem)}
    rows = [(str(each.number), str(each.code), _description(each)) for each in sorted(problems)]
    return _table("15 15 70", ("``err_code``", "``code``", "Description"), rows)
