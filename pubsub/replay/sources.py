"""Reads the letters of a stream with gets. A consumer would count against limits, outlive a killed
run, and conflict with the other consumers of a work queue."""

from __future__ import annotations

from base64 import b64decode

from pubsub.jetstream import errors
from pubsub.jetstream.fields import parse_moment, render_moment
from pubsub.replay.letters import LAST, Letter, LetterSelection, failure_header
from pubsub.replay.requests import (
    Fields,
    ReplayFailed,
    ReplayRequests,
    StreamCall,
    Work,
    checked,
    error_code,
)
from pubsub.wire.headers import get_header

__all__ = ["BATCH_BYTES", "StreamLetters"]

#: The bytes of the letters that are read, or published, together.
BATCH_BYTES = 4 * 2**20
#: The most gets in flight, and the bytes of their messages if each has ``max_payload``: in base64,
#: that stays below the default ``max_pending``.
_MAX_GETS, _MAX_GET_BYTES = 64, 40 * 2**20
#: The characters of a time with nanoseconds and a zone. A page could send far more.
_MAX_TIME = 35
#: A job needs a new id, since its queue may remember the old one. This header keeps the first.
_ORIGINAL_ID = b"Replay-Original-Msg-Id"


class StreamLetters:
    """The dead letters that a stream had when it was opened.

    :param subject: only the letters that are stored on this subject are read.
    :ivar position: the sequence at which the next read begins; ``first`` and ``last`` bound it.
    """

    #: whether each subject is a key, whose newer value no letter replaces
    has_keys = False
    #: the selected letters that were left out for that reason
    outdated = 0

    def __init__(
        self, requests: ReplayRequests, name: str, max_payload: int, subject: str = ">"
    ) -> None:
        self.requests, self.name, self._subject = requests, name, subject
        self.first, self.position, self.last = 1, 1, 0
        self._max_gets = max(1, min(_MAX_GETS, _MAX_GET_BYTES // max(max_payload, 1)))
        self._gets, self.max_payload = 1, max_payload
        self._info: Fields = {}

    def open(self, selection: LetterSelection) -> Work[None]:
        """Find the range of sequences that can be selected."""
        state = yield from self._read_state()
        first, last = (
            max(selection.first, state["first_seq"]),
            min(selection.last, state["last_seq"]),
        )
        if selection.since > 0:
            first = max(first, (yield from self._first_at(selection.since)))
        if selection.until < LAST:
            last = min(last, (yield from self._first_at(max(selection.until, 0) + 1)) - 1)
        self.rewind(first, last)

    def _read_state(self) -> Work[Fields]:
        answer = yield from self.requests.call("STREAM.INFO", self.name)
        self._info = checked(answer, f"read {self.name}")
        return dict(answer["state"])

    def _first_at(self, time: int) -> Work[int]:
        (found,) = yield from self._get(
            [{"start_time": render_moment(time), "next_by_subj": self._subject}]
        )
        return LAST if found is None else int(found["seq"])

    def _get(self, bodies: list[Fields]) -> Work[list[Fields | None]]:
        answers = yield from self.requests.send(
            [StreamCall("STREAM.MSG.GET", self.name, body) for body in bodies]
        )
        absent, action = errors.NO_MESSAGE_FOUND.number, f"read {self.name}"
        return [
            None if error_code(each) == absent else checked(each, action)["message"]
            for each in answers
        ]

    def rewind(self, first: int, last: int) -> None:
        """Begin to read a range of sequences."""
        self.first, self.position, self.last = first, first, last

    def read(self) -> Work[list[Letter]]:
        """Return the next letters, if any, and advance the position."""
        seqs = range(self.position, min(self.position + self._gets, self.last + 1))
        found = yield from self._get([{"seq": seq, "next_by_subj": self._subject} for seq in seqs])
        # All gets within a gap return the message after it.
        messages = {each["seq"]: each for each in found if each is not None}
        self.position = max(self.last if found[-1] is None else seqs[-1], 0, *messages) + 1
        letters = []
        for seq in sorted(seq for seq in messages if seq <= self.last):
            letters.append(self._letter(messages[seq]))
            yield None
        largest = max((letter.size for letter in letters), default=0)
        self._gets = max(1, min(2 * len(letters), self._max_gets, BATCH_BYTES // (largest + 1)))
        return letters

    def _letter(self, message: Fields) -> Letter:
        headers, payload = b64decode(message.get("hdrs", "")), b64decode(message.get("data", ""))
        return Letter(
            message["seq"],
            parse_moment(message["time"]),
            failure_header(headers, b"Stream"),
            get_header(headers, b"Dead-Letter-Subject") or b"",
            failure_header(headers, b"Consumer"),
            failure_header(headers, b"Reason"),
            f"again.{self.name}.{message['seq']}.{message['time'][:_MAX_TIME]}",
            headers,
            payload,
            len(headers) + max(len(payload), message.get("size", 0)),
        )

    def defect(self, letter: Letter) -> str:
        """Why the letter does not describe a job; empty if it does."""
        if not letter.subject or not letter.stream:
            return f"the header Dead-Letter-{'Stream' if letter.subject else 'Subject'} is missing"
        return ""

    def conditions(self, letters: list[Letter]) -> Work[dict[int, list[bytes]]]:
        """By the sequence of each letter that is not outdated, headers that keep it so."""
        yield None
        return {letter.seq: [] for letter in letters}

    def job_headers(self, letter: Letter) -> list[bytes]:
        """The application's headers. A forged letter must not instruct the server."""
        lines = letter.headers.split(b"\r\n")[1:]
        kept = [
            line
            for line in lines
            if line and not line.lstrip().lower().startswith((b"nats-", b"dead-letter-"))
        ]
        return kept + self._original_id(letter, b"Dead-Letter-Original-Msg-Id")

    @staticmethod
    def _original_id(letter: Letter, header: bytes) -> list[bytes]:
        value = get_header(letter.headers, header)
        if (
            not value
            or value.startswith((b"again.", b"restored."))
            or get_header(letter.headers, _ORIGINAL_ID)
        ):
            return []
        return [b"%b: %b" % (_ORIGINAL_ID, value)]

    def check_removal(self) -> Work[None]:
        """Fail before the first job is sent if its letter could not be removed."""
        action = f"remove letters from {self.name}"
        for field in ("sealed", "deny_delete"):
            if self._info["config"].get(field):
                raise ReplayFailed(f"cannot {action}: it has {field}")
        # Without a payload, the request is invalid, and so only tests the permission.
        answer = yield from self.requests.call("STREAM.MSG.DELETE", self.name)
        if error_code(answer) != errors.BAD_REQUEST.number:
            checked(answer, action)

    def remove(self, seqs: list[int]) -> Work[None]:
        """Delete letters. A limit, another run or an earlier attempt may have done so."""
        answers = yield from self.requests.send(
            [
                StreamCall("STREAM.MSG.DELETE", self.name, {"seq": seq, "no_erase": True})
                for seq in seqs
            ]
        )
        failed = {
            seq: answer for seq, answer in zip(seqs, answers, strict=True) if "error" in answer
        }
        # One error code stands for both a missing message and a real failure.
        found = yield from self._get([{"seq": seq} for seq in failed])
        for (seq, answer), message in zip(failed.items(), found, strict=True):
            if message is not None:
                checked(answer, f"remove letter {seq} from {self.name}")
