"""Checks the replicas of streams inside the servers, and counts the rare paths that they take."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import pairwise
from typing import TYPE_CHECKING, Any
from unittest import mock

from pubsub.consensus.group import RaftGroup
from pubsub.consensus.host import RaftHost
from pubsub.consensus.library import Reach
from pubsub.consensus.log import RaftLog
from pubsub.consensus.log_files import LogFile
from pubsub.consensus.members import decode_members
from pubsub.consensus.replay import LogReplay
from pubsub.jetstream.catalog.meta import MetaGroup
from pubsub.jetstream.replicas import leadership
from pubsub.jetstream.replicas.catchup import Recovery
from pubsub.jetstream.replicas.replica import Replica
from pubsub.jetstream.store import changes
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.reclaim import Reclaimer
from pubsub.jetstream.store.replicated import ReplicatedStream
from pubsub.jetstream.streams.intake import Intake
from pubsub.router.internal import MessageSink
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.replicas import state_of
from tests.simulation.hooks import Hooks
from tests.simulation.model import TOKEN, require
from tests.simulation.quorums import Quorums
from tests.simulation.surroundings import running
from tests.support.disk import TestDisk

if TYPE_CHECKING:
    from pubsub.consensus.interfaces import Position
    from pubsub.consensus.limits import HostLimits
    from pubsub.consensus.log import LogSizes
    from pubsub.router_interfaces import Batch
    from tests.simulation.machine import Machine, Process
    from tests.simulation.simulation import Simulation

__all__ = ["Watch"]

#: The bytes of the largest burst of the workloads, by which any limit may be exceeded.
_BURST = 64 * 1024
#: More than the bytes that a commit adds to a message.
_PER_MESSAGE = 64


def _summary(store: Any) -> dict[str, Any]:
    """All that replicas at one index have in common, without reading from the disk."""
    summary = {
        "numbers": (store.first_seq, store.last_seq, store.messages, store.size, store.last_time),
        "sequences": hash((*changes.existing(store.message_index, store.first_seq, 2**62),)),
        "config": store.config,
    }
    for name, (config, kept) in store.consumers().items():
        delivered, floor, pending, counts = kept.progress()
        summary[name] = config, delivered, floor, dict(pending), dict(counts)
    return summary


def _messages(body: bytes) -> Iterator[tuple[bytes, int]]:
    """The tokens and sequences of the messages in an entry."""
    at, salt = changes.HEADER_SIZE, changes.parse_entry(body)[0] if body else 0
    while at < len(body):
        size = records.record_size(body, at)
        if body[at + 8] == records.MESSAGE:
            record: Any = records.read_record(bytes(body[at : at + size]), 0, salt)
            if token := TOKEN.match(record.payload):
                yield token[0], record.seq
        at += size


def _each_entry(check: Any, machine: Any, position: Position, bodies: list[bytes]) -> None:
    for index, body in enumerate(bodies, position.index - len(bodies) + 1):
        check(machine, position._replace(index=index), bytes(body))


def _difference(one: dict[Any, Any], other: dict[Any, Any]) -> str:
    keys = [key for key in {**one, **other} if one.get(key) != other.get(key)]
    return "".join(
        f"\n{key}: {one.get(key)!s:.600}\n  or {other.get(key)!s:.600}" for key in keys[:3]
    )


class Watch:
    """Looks into all servers of a simulation."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._cluster, self._faults = simulation.cluster, simulation.faults
        self._workloads = {each.name: each for each in simulation.workloads}
        self.hooks = Hooks(simulation.cluster.patch, simulation.totals)
        self.findings = self.hooks.findings
        self._replicas: dict[Process, list[Replica]] = {}
        self._states: dict[tuple[int, int], dict[str, Any]] = {}
        #: by the name of a stream in memory, its latest group and its last committed sequence
        self._memory_groups: dict[str, int] = {}
        self._last: dict[str, int] = {}

    def install(self, limits: HostLimits, sizes: LogSizes) -> None:
        """Begin to watch."""
        hooks, self._limits, self._sizes = self.hooks, limits, sizes
        self._quorums = Quorums(hooks)
        hooks.after(RaftHost, "__init__", self._host_created)
        hooks.around(RaftHost, "received", self._received)
        hooks.before(RaftHost, "_refuse", lambda _, reason: require(False, 4, reason))
        hooks.before(RaftGroup, "end", self._ended)
        hooks.before(LogReplay, "_put_aside", partial(self._damaged, "Raft logs lost"))
        hooks.before(MetaGroup, "apply", partial(_each_entry, self._meta_applying))
        hooks.after(Replica, "__init__", self._replica_created)
        hooks.before(Replica, "apply", partial(_each_entry, self._applying))
        hooks.after(Replica, "apply", self._compare)
        hooks.after(Replica, "_adopt", self._adopted)
        hooks.before(Replica, "_promote", self._promoting)
        hooks.before(Recovery, "rebuild", self._rebuilding)
        hooks.before(ReplicatedStream, "_diverge", lambda _, reason: require(False, 2, reason))
        hooks.before(MessageSink, "batch_received", self._arrived)
        hooks.around(Intake, "receive", self._storing)
        hooks.before(TestDisk, "write", self._writing)
        hooks.before(RaftLog, "_rolled_over", self._check_log)
        hooks.before(RaftHost, "_tick", self._check_host)
        for owner, name, what in (
            (Recovery, "_copy", "attempts to catch up"),
            (Replica, "_reopen", "ends of a leadership"),
            (Replica, "found", "groups founded"),
            (Replica, "dissolve", "groups dissolved"),
            (MetaGroup, "_restore", "catalogs fetched"),
        ):
            hooks.before(owner, name, partial(self._rare, what))
        hooks.count(RaftGroup, "restored", "catch-ups completed")
        hooks.count(RaftLog, "_copy", "entries copied in a Raft log")
        hooks.count(LogFile, "recycle", "files of Raft logs recycled")
        hooks.count(Reclaimer, "_replace", "segments joined")
        hooks.count(leadership.Leadership, "drained", "congestions")

    def _rare(self, what: str, *_: Any) -> None:
        self._simulation.totals[what] += 1
        self._faults.opportunity(running().machine)

    # hosts

    def _host_created(self, host: RaftHost, *_: Any) -> None:
        running().at_end += [lambda: host.engine and host.engine.close(), self._excuse]

    def _received(self, received: Any, host: RaftHost, frame: bytes) -> None:
        self._faults.carry(partial(received, host, frame), running().arrive)

    def _damaged(self, what: str, _: Any, reason: str) -> None:
        """Only the victim may find damage: a crash must never look like it."""
        self._simulation.totals[what] += 1
        require(running().machine in self._faults.damaged, 7, reason)

    def _ended(self, group: RaftGroup, reason: str, forget: bool) -> None:
        if reason and not group.is_closed:
            self._damaged("replicas stopped", group, reason)

    def _rebuilding(self, recovery: Recovery, reason: str) -> None:
        workload = self._workloads.get(recovery._name)
        if "No space left" in reason and running().machine in self._faults.started_full:
            return
        # a replica that has missed the end of its group meets the next one
        if not (workload and (workload.is_excused or workload.model.was_single)):
            self._damaged("stores rebuilt", recovery, reason)

    def _check_log(self, log: RaftLog) -> None:
        used = sum(file.size for file in log._used)
        require(used <= 2 * self._sizes.total + 4 * _BURST, 9, f"the Raft log has {used} bytes")

    def _check_host(self, host: RaftHost) -> None:
        limits = self._limits
        # an entry counts as 512 bytes at least
        most = limits.entries + (limits.kept + limits.backlog + limits.unsynced + _BURST) // 512
        for group in host.groups.values():
            base, last = group.log_range
            require(last - base <= most, 9, f"a group keeps {last - base} entries")
        for peer in host._peers.values():
            under_way = peer._sent - peer._confirmed
            is_bounded = peer.reach != Reach.REACHABLE or under_way <= limits.window + _BURST
            require(is_bounded, 9, f"{under_way} bytes are on their way to a server")

    def _meta_applying(self, meta: MetaGroup, position: Position, body: bytes) -> None:
        self._quorums.applied(meta.group, position, body)

    # replicas

    def _replica_created(self, replica: Replica, *_: Any) -> None:
        self._replicas.setdefault(running(), []).append(replica)

    def replicas(self) -> Iterator[tuple[Machine, Replica]]:
        """The replicas on the servers that run."""
        for machine in self._cluster:
            for replica in self._replicas.get(machine.process, ()) if machine.is_up else ():
                if not replica._is_closed:
                    yield machine, replica

    def _arrived(self, sink: MessageSink, messages: Any) -> None:
        for _, _, reply, _, payload in messages:
            if (token := TOKEN.match(payload)) and not reply.startswith(b"$JS.ACK"):
                self._simulation.sent[token[0]].arrivals += 1

    def _applying(self, replica: Replica, position: Position, body: bytes) -> None:
        before = self._quorums.latest.get(replica.group_id)
        if not self._quorums.applied(replica.group, position, body):
            return
        tokens, workload = dict(_messages(body)), self._workloads.get(replica.name)
        name = running().machine.name
        self._simulation.note(f"{replica.name}: entry {position[:2]} {b' '.join(tokens)!r}", name)
        self._simulation.totals["entries"] += 1
        if before is not None and before.members != position.members:
            members = " / ".join(self._names(each) for each in decode_members(position.members))
            self._cluster.note(f"{replica.name}: members at {position.index}: {members}", name)
            self._rare("changes of members")
        if workload is not None:
            if replica.storage == "memory":
                self._memory_groups[replica.name] = replica.group_id
                self._excuse()
                last = changes.parse_entry(body)[1].last_seq if body else 0
                added = range(self._last.get(replica.name, 0) + 1, last + 1)
                for seq in {*added} - {*tokens.values()}:
                    workload.model.skipped[seq] = self._simulation.count()
                self._last[replica.name] = max(last, self._last.get(replica.name, 0))
            for token, seq in tokens.items():
                sent = self._simulation.sent[token]
                sent.committed = sent.committed or (seq, self._simulation.count())
                if not workload.is_excused:
                    workload.model.check_refusals(sent)

    def _names(self, replicas: Any) -> str:
        meta = running().machine.meta
        return " ".join(f"{meta.name_of(each >> 32)}.{each & 0xFFFF:04x}" for each in replicas)

    def _storing(self, receive: Any, intake: Intake, batch: Batch, end: float) -> Any:
        """Let a step run out of time on a long backlog, as a real one does. Simulated work takes
        none, so a stream would store any amount between two looks at its limit."""
        if sum(_PER_MESSAGE + sum(map(len, message)) for message in batch) <= _BURST:
            return receive(intake, batch, end)
        self._rare("steps out of time")
        # Compiled code looks at the clock only after more messages than the small limits allow.
        with mock.patch.object(Intake, "compiled", None):
            return receive(intake, batch, 0.0)

    def _compare(self, replica: Replica, *_: Any) -> None:
        store: Any = replica.store
        if store is None or store.applied is None or store.applied.index < store.ahead_until:
            return
        most = leadership.MOST_UNCOMMITTED + _BURST
        if store.uncommitted > most and replica.name == "R":
            # Only publishers wait for the limit: the queue of the API bounds its requests.
            recorded = pairwise(commit for commit in store.commit_queue.commits if commit.size)
            most += sum(b.size for a, b in recorded if a.totals.last_seq == b.totals.last_seq)
        require(store.uncommitted <= most, 9, f"{store.uncommitted} bytes are uncommitted")
        if store.uncommitted or store._has_own_changes or store.damage:
            return
        state = _summary(store)
        first = self._states.setdefault((store.group, store.applied.index), state)
        if state != first:
            where = f"{replica.name} differs at entry {store.applied.index}"
            require(False, 2, f"{where}:{_difference(state, first)}")

    def _adopted(self, replica: Replica, *_: Any) -> None:
        self._compare(replica)
        self._excuse()

    def _promoting(self, replica: Any) -> None:
        self._rare("promotions")
        latest, workload = self._quorums.latest[replica.group_id], self._workloads.get(replica.name)
        # a leader that was paused for long may have a successor already
        if latest.term <= replica.group.term:
            index = replica.store.applied.index
            require(index >= latest.index, 1, f"{replica.name} starts at {index} < {latest.index}")
            if workload is not None and not workload.is_excused:
                workload.model.check_index(replica.store, "a new leader")

    def _writing(self, disk: TestDisk, descriptor: int, data: bytes, offset: int) -> None:
        path = disk._open[descriptor][0]
        for token in TOKEN.findall(data) if "/raft" not in path else ():
            sent = self._simulation.sent.get(token)
            if sent is not None and not sent.is_committed and disk is not self._victim_disk():
                # the founder of a group has messages that no entry has, and a mirror copies them
                workload = self._workloads[sent.subject.partition(".")[0]]
                was_founded = workload.model.was_single or workload.is_excused
                require(was_founded, 2, f"{sent} is written to {path} before it is committed")

    def _victim_disk(self) -> TestDisk | None:
        """A flipped bit can turn a token into another one."""
        return next((each.disk for each in self._faults.damaged), None)

    def _excuse(self) -> None:
        """Give up on the streams in memory that have lost the state on half of their voters."""
        for name, workload in self._workloads.items():
            if workload.config["storage"] != "memory" or workload.is_excused:
                continue
            latest = self._quorums.latest.get(self._memory_groups.get(name, 0))
            if workload.model.was_single:
                workload.is_excused = not all(each.is_up for each in self._cluster)
            if latest is not None:
                sound = {
                    replica.group.replica
                    for _, replica in self.replicas()
                    if replica.name == name and replica.group is not None
                    if replica.reopening or (replica.store and replica.store.applied)
                }
                members = decode_members(latest.members)
                workload.is_excused |= any(
                    2 * len(sound.intersection(voters)) <= len(voters)
                    for voters in filter(None, (members.voters, members.outgoing))
                )
            if workload.is_excused:
                self._cluster.note(f"{name} may lose its messages")
                self._simulation.totals["streams in memory given up"] += 1

    # the end

    def _trouble(self) -> str:
        """What keeps the cluster from being as if nothing had happened; ``""`` if nothing."""
        cluster = self._cluster
        if not all(each.is_up for each in cluster) or not cluster.is_settled():
            return "the meta group is not settled"
        for machine in cluster:
            self._faults.acknowledge_journal(machine)
            problems = machine.server.jetstream_problems()
            if (origin := self._workloads.get("ORIGIN")) and origin.is_excused:
                # the mirror is right to report that its origin has begun again
                problems = [each for each in problems if "mirror has diverged" not in each.text]
            if problems:
                return f"{machine} reports {problems[0].text}"
            if machine.meta.host.closed_groups():
                return f"{machine} keeps a closed group in its Raft log"
        catalog = cluster["n1"].meta.catalog
        if catalog.tombstones:
            return f"the deletion of {[*catalog.tombstones]} is not complete"
        groups: dict[int, dict[int, Any]] = {}
        for machine, replica in self.replicas():
            if not (replica.is_settled and replica.store and replica.group.is_current):
                return f"{replica.name} on {machine} is not current"
            if replica.store.uncommitted or replica.store._has_own_changes:
                return f"{replica.name} on {machine} is changing"
            groups.setdefault(replica.group_id, {})[machine.meta.server] = replica.store.applied
        for record in catalog.streams():
            found = groups.pop(record.group, {})
            if len(record.wanted) > 1 and sorted(found) != sorted(record.wanted):
                return f"{record.name} is not on the wanted servers"
            if len(set(found.values())) > 1 or (len(record.wanted) == 1 and record.group):
                return f"the replicas of {record.name} are at different entries, or not dissolved"
            if len(cluster.serving(record.name)) != 1:
                return f"{record.name} runs on {cluster.serving(record.name)}"
        return "there are replicas of groups that the catalog lacks" if groups else ""

    def wait_until_well(self) -> None:
        """Wait until each stream has its wanted replicas, and all are at the same entry."""
        self._simulation.wait(
            lambda: not self._trouble(), lambda: f"all is well: {self._trouble()}"
        )

    def compare_replicas(self) -> None:
        """Read all replicas completely. The victim may only now find damage, and repair it."""

        def are_equal() -> bool:
            self.wait_until_well()
            states: dict[str, Any] = {}
            for machine, replica in self.replicas():
                try:
                    with machine.process.entered():
                        state = state_of(replica.store)
                except StoreFailed as error:
                    require(machine in self._faults.damaged, 7, f"{error} on {machine}")
                    return False
                if replica.store.damage:
                    return False
                first = states.setdefault(replica.name, state)
                text = _difference(state.messages, first.messages)
                require(state == first, 2, f"{replica.name} differs on {machine}:{text}")
            return True

        self._simulation.wait(are_equal, "all replicas can be read")

    def describe(self) -> Iterator[str]:
        """The state of each server and replica, for a finding."""
        for machine in self._cluster:
            meta = machine.meta if machine.is_ready else None
            yield f"  {machine} {_group(meta) if meta else 'is down, or not clustered'}"
            for problem in machine.server.jetstream_problems() if machine.is_ready else ():
                yield f"    problem: {problem.stream} {problem.text}"
            for replica in (each for where, each in self.replicas() if where is machine):
                runs = ", running" if replica.hosted else ""
                yield f"    {replica.name} {_group(replica, machine)}{runs}"


def _group(member: Any, machine: Machine | None = None) -> str:
    group, name_of = member.group, (machine.meta if machine else member).name_of
    if group is None:
        return "has no group"

    def names(replicas: Any) -> str:
        return " ".join(f"{name_of(each >> 32)}.{each & 0xFFFF:04x}" for each in replicas if each)

    return (
        f"{group.id & 0xFFFF:04x} as {names([group.replica])}{' (closed)' * group.is_closed}: term "
        f"{group.term}, leader {names([group.leader]) or '-'}, log {group.log_range}, applied "
        f"{group.applied.index}, members {' / '.join(map(names, group.members))}, wanted "
        f"{' '.join(sorted(map(name_of, group.membership.wanted)))}"
    )
