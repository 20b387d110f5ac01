"""``PROFILEZ``: profiles of this process, with the names of Go's profiles.

The requests and error texts are those of nats-server 2.15 (``profilez`` in ``server/monitor.go``).
``go tool pprof`` displays the profiles.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeAlias

from twisted.internet.task import deferLater

from pubsub.config.durations import format_nanoseconds
from pubsub.errors import PubSubError, go_quote
from pubsub.monitor.cpu_samples import PERIOD, CpuSamples
from pubsub.monitor.live_objects import live_objects
from pubsub.monitor.pprof import Profile, encode, profile_text
from pubsub.monitor.stacks import Call, thread_stacks
from pubsub.monitor.stacksz import delayed_calls, stacksz
from pubsub.state.interfaces import IServerState
from pubsub.steps import Steps

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

__all__ = [
    "PROFILES",
    "ProfilezOptions",
    "Samples",
    "cpu_profile",
    "measure_cpu",
    "profilez",
    "snapshot",
]

#: nats-server's limit for ``duration``, in nanoseconds
_LONGEST = 15_000_000_000
#: Seconds between two checks whether the requester has gone.
_CHECK = 0.1
#: the value of ``debug`` for the full stacks
_FULL = 2

#: measured values by the stack in which they were measured
Samples: TypeAlias = "dict[tuple[Call, ...], list[int]]"


@dataclass(frozen=True)
class ProfilezOptions:
    """The options of a request."""

    name: str = ""
    #: 0: a file for pprof, otherwise text
    debug: int = 0
    #: nanoseconds, for ``cpu``
    duration: int = 0


def profilez(state: IServerState, options: ProfilezOptions) -> Steps[dict[str, Any]]:
    """Create the answer in steps: a profile or an error."""
    try:
        profile = yield from _profile(state, options)
    except PubSubError as error:
        return {"profile": None, "error": str(error)}
    return {"profile": b64encode(profile).decode("ascii"), "error": ""}


def _profile(state: IServerState, options: ProfilezOptions) -> Steps[bytes]:
    name = options.name
    if not name:
        raise PubSubError("Profile name not specified")
    if name == "cpu":
        if not 0 < options.duration <= _LONGEST:
            given = format_nanoseconds(options.duration)
            raise PubSubError(f"Duration {given} should be between 0s and 15s")
        try:
            return (yield from cpu_profile(state, options.duration))
        except PubSubError as error:
            raise PubSubError(f"Failed to start CPU profile: {error}") from None
    if name not in PROFILES:
        raise PubSubError(f"Profile {go_quote(name.encode())} not found")
    try:
        return (yield from snapshot(state, name, options.debug))
    except PubSubError as error:
        raise PubSubError(f"Profile {go_quote(name.encode())} error: {error}") from None


def cpu_profile(state: IServerState, nanoseconds: int) -> Steps[bytes]:
    """Measure for some time in which functions the server uses CPU time. Return a file for pprof.

    :raises PubSubError: this is not possible now.
    """
    start = state.now()
    samples = yield from measure_cpu(state.clock, nanoseconds / 1e9)
    kinds = (("samples", "count"), ("cpu", "nanoseconds"))
    pieces = yield from encode(Profile(kinds, samples, start, nanoseconds, PERIOD))
    return b"".join(pieces)


def measure_cpu(clock: IReactorTime, seconds: float) -> Steps[Samples]:
    """Measure for some time in which functions this process uses CPU time. Return the number of
    samples and the nanoseconds by stack.

    :raises PubSubError: this is not possible now.
    """
    end, cpu = clock.seconds() + seconds, CpuSamples()
    cpu.start()
    try:
        while (left := end - clock.seconds()) > 0:
            yield deferLater(clock, min(left, _CHECK))
    finally:
        cpu.stop()
    return cpu.samples


def snapshot(state: IServerState, name: str, debug: int) -> Steps[bytes]:
    """Return one of :data:`PROFILES`, as a file for pprof, or as text if ``debug`` is not 0.

    :raises PubSubError: this is not possible now.
    """
    if name == "goroutine" and debug >= _FULL:
        return (yield from stacksz(state)).encode("utf-8", "replace")
    kinds, take = PROFILES[name]
    profile = Profile(kinds, (yield from take(state)), state.now())
    if debug > 0:
        return profile_text(name, profile).encode("utf-8", "replace")
    return b"".join((yield from encode(profile)))


# the profiles that show the state at one moment


def _threads(state: IServerState) -> Steps[Samples]:
    """The stacks of all threads, and the delayed calls, as nats-server has goroutines that wait."""
    samples: Samples = {}
    for _, stack in thread_stacks():
        samples.setdefault(stack, [0])[0] += 1
    for name, (number, _) in (yield from delayed_calls(state.clock)).items():
        samples[(Call(name, "", 0),)] = [number]
    return samples


def _thread_names(state: IServerState) -> Steps[Samples]:
    yield
    return {(Call(name, "", 0),): [1] for name, _ in thread_stacks()}


def _nothing(state: IServerState) -> Steps[Samples]:
    """The state of nats-server without ``prof_block_rate``."""
    yield
    return {}


_OBJECTS = (("inuse_objects", "count"), ("inuse_space", "bytes"))
_CONTENTIONS = (("contentions", "count"), ("delay", "nanoseconds"))

#: the values and the function for each profile
PROFILES: Mapping[
    str, tuple[tuple[tuple[str, str], ...], Callable[[IServerState], Steps[Samples]]]
] = {
    "allocs": (_OBJECTS, lambda state: live_objects(recent=True)),
    "block": (_CONTENTIONS, _nothing),
    "goroutine": ((("goroutine", "count"),), _threads),
    "heap": (_OBJECTS, lambda state: live_objects(recent=False)),
    "mutex": (_CONTENTIONS, _nothing),
    "threadcreate": ((("threadcreate", "count"),), _thread_names),
}
