"""The intended differences from nats-server. ``docs/topics/differences.rst`` describes them."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import NamedTuple

from tests.interop.json_differences import MISSING, Difference
from tests.oracle.situation import Situation


class Intended(NamedTuple):
    #: a regular expression for the end of the member's path
    path: str
    reason: str
    #: narrows the row to the situation that the reason describes
    applies: Callable[[Difference, Situation], object] = lambda difference, s: True
    #: whether the states differ from then on, which ends the history
    diverges: bool = False


def _stream_of(difference: Difference, s: Situation) -> tuple[str, str]:
    """The account and the stream of the consumer whose position differs."""
    account = re.split(r"[ .]", difference.path.removeprefix("state."))[0]
    return account, s.view.owner_of(difference.path, 2)["stream_name"]


def _same_position(difference: Difference, s: Situation) -> bool:
    """Whether no message that the consumer selects lies between both values."""
    consumer = s.view.owner_of(difference.path, 2)
    if ".ack_floor." in difference.path and not difference.theirs:
        return not consumer["ack_floor"]["consumer_seq"]
    config, (low, high) = consumer["config"], sorted((difference.ours, difference.theirs))
    subjects = config.get("filter_subjects") or [config.get("filter_subject", ">")]
    found = (s.view.next_match(*_stream_of(difference, s), each, low + 1) for each in subjects)
    return all(seq is None or seq > high for seq in found)


INTENDED = [
    Intended(
        r"answers[-\d]+\.0\.body\.(?!error|type|reset_seq).*",
        "the answer to an update or reset shows the consumer before or after the deliveries that"
        " follow; after a restart, nats-server even shows the one from its start. The state counts",
        lambda difference, s: s.consumer and s.request.endswith(("CREATE", "RESET")),
    ),
    Intended(
        r"(delivered|ack_floor)\.stream_seq",
        "a position may be anywhere between two messages of the consumer; in nats-server it depends"
        " on when the consumer last searched, and the ack floor is 0 before the first ack",
        _same_position,
    ),
    Intended(
        r"last_ts",
        "it is the time of the last stored message; nats-server also counts those without interest,"
        " and forgets removed ones in a backup",
        lambda d, s: (
            s.view.owner_of(d.path, 2).get("config", s.config)["retention"] != "limits"
            or (s.has_restarted and d.ours.startswith("<time"))
        ),
    ),
    Intended(
        r"api\.(total|errors|inflight)",
        "the counters include the requests that observe the server, whose number varies",
    ),
    Intended(
        r"body\.domain",
        "the answer to the creation of a stream contains the domain, like all other stream infos",
        lambda difference, s: difference.theirs is MISSING,
    ),
    Intended(
        r"answers[-\d]+\.\d\.body\.(state|mirror|sources)\b.*",
        "the answer to a change of a stream comes before or after its timers and copies have acted."
        " The state counts",
        lambda d, s: s.request in ("STREAM.CREATE", "STREAM.UPDATE", "restore"),
    ),
    Intended(
        r"last_active",
        "it is the time of the last delivery or acknowledgement; nats-server also counts removed"
        " messages and +WPI, and not all repeated acknowledgements",
    ),
    Intended(
        r"created|config\.name",
        "after a restart, nats-server may give a consumer a new time of creation, and it adds a"
        " generated name to the configuration",
        lambda d, s: (
            s.has_restarted
            and "stream_name" in s.view.owner_of(d.path, 1 + d.path.endswith("name"))
        ),
    ),
    Intended(
        r"MSG_TERMINATED .*\.deliveries",
        "for a removed message, nats-server counts only the redeliveries",
        lambda d, s: s.request != "ACK" and d.ours == d.theirs + 1,
    ),
    Intended(
        r"body\.error\.(code|err_code|description)",
        "if a request has several errors, either may be reported",
        lambda d, s: (
            s.request.endswith(("CREATE", "UPDATE"))
            or any(len(m.headers) > (s.request == "PUBLISH") for m in s.step.messages)
        ),
    ),
    Intended(
        r"ack_floor\.(consumer|stream)_seq",
        "the ack floor passes removed messages; in nats-server it may stay behind them",
        lambda d, s: d.ours > d.theirs and s.view.has_removed(*_stream_of(d, s)),
    ),
    Intended(
        r"events ADVISORY \w+ CREATED .*|answers[-\d]+(\.\d+)?",
        "when an account loses JetStream, its pull requests get an answer; when it gets JetStream"
        " back, its streams are not announced as new",
        lambda d, s: (
            s.request == "grant"
            and (d.ours is MISSING if "events" in d.path else "409 Leadership" in str(d.ours))
        ),
    ),
    Intended(
        r"events ADVISORY CONSUMER MSG_TERMINATED .*",
        "whether a purge announces the end of deliveries depends on how the store removes messages",
        lambda d, s: s.purges,
    ),
    Intended(
        r"state\.first_seq",
        "a stream that never had a message keeps first_seq 0 after a purge",
        lambda d, s: (d.ours, d.theirs) == (0, 1),
    ),
    Intended(
        r"answers.*\.body\.error",
        "the limit of an account is checked with what a message frees; a stream that exists can be"
        " created again at the limit of streams",
        lambda d, s: (
            d.ours is MISSING
            and (
                (d.theirs["err_code"] == 10002 and s.may_free)
                or (d.theirs["err_code"] == 10027 and s.config)
            )
        ),
        diverges=True,
    ),
    Intended(
        r"body\.(duplicate|error|error\.description)|state\.last_seq",
        "message ids survive a restart even if their messages were removed",
        lambda d, s: (
            s.has_restarted
            and any("Msg-Id" in line for m in s.step.messages for line in m.headers)
            and s.view.has_removed(s.step.account, s.name)
        ),
        diverges=True,
    ),
    Intended(
        r"num_pending",
        "a consumer with last_per_subject keeps its selection; nats-server makes a new one at a"
        " restart, and counts later messages once per subject after a purge",
        lambda d, s: (
            (s.restarts or d.ours > d.theirs)
            and s.view.owner_of(d.path, 1)["config"]["deliver_policy"] == "last_per_subject"
        ),
        diverges=True,
    ),
    Intended(
        r"^state\.\w+\.\w+",
        "streams in memory are kept while their account has no JetStream",
        lambda d, s: (
            s.request == "grant" and d.theirs is MISSING and d.ours["config"]["storage"] == "memory"
        ),
        diverges=True,
    ),
    Intended(
        r"body\.error",
        "the SQLite store does not compress",
        lambda d, s: s.view.setup.backend == "sqlite" and "support compression" in str(d.ours),
        diverges=True,
    ),
    Intended(
        r"^state\..*\.num_ack_pending",
        "a removed message is not pending, even if a new filter of the consumer does not match it",
        lambda d, s: d.ours < d.theirs and s.request != "ACK" and s.has_new_filter(d.path),
        diverges=True,
    ),
    Intended(
        r"sources\.\d+\.seq",
        "the position of a source includes the messages that its filter has passed",
        lambda d, s: s.has_restarted and (d.theirs is MISSING or d.ours > d.theirs),
    ),
    Intended(
        r"headers",
        "the end of a direct get with no_hdr counts the messages that are left; nats-server all",
        lambda d, s: (
            s.fields.get("no_hdr") and all("204 EOB" in str(h) for h in (d.ours, d.theirs))
        ),
    ),
    Intended(
        r"events METRIC CONSUMER ACK [^.]*",
        "sample_freq also applies to the ack policy all",
        lambda d, s: d.theirs is MISSING and s.consumer["config"]["ack_policy"] == "all",
    ),
]


def is_intended(difference: Difference, s: Situation) -> Intended | None:
    """The row that describes a difference, if any."""
    rows = (row for row in INTENDED if re.search(f"(?:{row.path})$", difference.path))
    return next((row for row in rows if row.applies(difference, s)), None)
