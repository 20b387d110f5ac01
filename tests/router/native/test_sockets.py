"""Sockets that the compiled router reads and writes itself."""

from __future__ import annotations

import errno
import fcntl
import os
import random
import resource
import socket

import pytest

from pubsub.interfaces import LinkOptions, RouterSettings
from tests.router.native.sockets import Sockets
from tests.router.recording import QUIET
from tests.support.needs.router import native_backend


def test_ping_is_answered_on_the_same_socket(sockets: Sockets) -> None:
    end = sockets.end()
    assert end.send(b"PING\r\n") == 0
    assert end.received() == b"PONG\r\n"
    assert end.handler.output == b""


def test_ping_is_answered_before_the_messages_of_others_are_flushed(sockets: Sockets) -> None:
    """A publisher still gets its answer after its messages were passed on."""
    reader, writer, other = sockets.end(), sockets.end(), sockets.end()
    reader.send(b"SUB a 1\r\n")
    for end, data in ((writer, b"PUB a 0\r\n\r\nPING\r\n"), (other, b"PING\r\n")):
        end.theirs.sendall(data)
        end.link.read_ready()
    assert [end.received() for end in sockets.ends] == [b"", b"", b"PONG\r\n"]
    sockets.router.flush()
    assert [end.received() for end in sockets.ends] == [b"MSG a 1 0\r\n\r\n", b"PONG\r\n", b""]


def test_read_without_data_is_no_error(sockets: Sockets) -> None:
    assert sockets.end().link.read_ready() == 0


def test_end_of_input_is_reported_after_all_data(sockets: Sockets) -> None:
    reader, writer = sockets.end(), sockets.end()
    reader.send(b"SUB a 1\r\n")
    writer.theirs.sendall(b"PUB a 2\r\nhi\r\n")
    writer.theirs.shutdown(socket.SHUT_WR)
    assert [writer.link.read_ready(), writer.link.read_ready()] == [0, 1]
    sockets.router.flush()
    assert reader.received() == b"MSG a 1 2\r\nhi\r\n"


def test_failed_read_returns_the_errno(sockets: Sockets) -> None:
    end = sockets.end()
    os.close(end.ours.detach())
    assert end.link.read_ready() == -errno.EBADF
    end.link.write(b"x")
    end.link.flush()
    assert end.transport.writing == 1
    assert end.link.write_ready() == -errno.EBADF


def test_write_to_a_closed_peer_is_an_error_without_a_signal(sockets: Sockets) -> None:
    """There is no SIGPIPE; the transport detects the error at its next write."""
    end = sockets.end()
    end.theirs.close()
    end.link.write(b"hello")
    end.link.flush()
    assert end.transport.writing == 1
    assert end.link.write_ready() == -errno.EPIPE


@pytest.mark.parametrize("cut", range(1, 27))
def test_message_may_be_split_anywhere(sockets: Sockets, cut: int) -> None:
    reader, writer = sockets.end(), sockets.end()
    reader.send(b"SUB a.* 7\r\n")
    text = b"PUB a.b r.1 11\r\nhello world\r\n"
    for piece in (text[:cut], text[cut:]):
        writer.send(piece)
    assert reader.received() == b"MSG a.b 7 r.1 11\r\nhello world\r\n"


def test_large_payload_may_arrive_in_pieces_of_any_size(sockets: Sockets) -> None:
    """The pieces are read into the payload's block, the last one with the input behind it."""
    reader, writer = sockets.end(), sockets.end()
    reader.send(b"SUB a 1\r\n")
    payload = random.Random(7).randbytes(300_000)
    text = b"PUB a 300000\r\n" + payload + b"\r\nPUB a 3\r\nend\r\nPING\r\n"
    rest, sizes = memoryview(text), random.Random(8)
    received = b""
    while rest:
        size = sizes.choice([1, 2, 3, 100, 5000, 60_000])
        writer.theirs.sendall(rest[:size])
        rest = rest[size:]
        assert writer.link.read_ready() == 0
        sockets.router.flush()
        received += reader.received()
    received += reader.drain()
    assert received == b"MSG a 1 300000\r\n" + payload + b"\r\nMSG a 1 3\r\nend\r\n"
    assert writer.received() == b"PONG\r\n"


@pytest.mark.parametrize("left", [0, 1, 2])
def test_crlf_after_a_large_payload_may_arrive_later(sockets: Sockets, left: int) -> None:
    reader, writer = sockets.end(), sockets.end()
    reader.send(b"SUB a 1\r\n")
    text = b"PUB a 70000\r\n" + bytes(70_000) + b"\r\n"
    at = len(text) - left
    writer.send(text[:at])
    received = reader.drain()
    writer.send(text[at:])
    assert (received + reader.drain()).endswith(bytes(10) + b"\r\n")
    assert sockets.router.counters().in_msgs == 1


def test_large_payload_without_crlf_is_refused(sockets: Sockets) -> None:
    end = sockets.end()
    end.send(b"PUB a 70000\r\n" + bytes(70_000) + b"xy")
    assert end.drain().startswith(b"-ERR 'Unknown Protocol Operation'")
    assert end.link.closed


def test_output_that_does_not_fit_is_sent_later(small_buffers: None, sockets: Sockets) -> None:
    """After partial writes and EAGAIN, every byte is sent once, in order."""
    end = sockets.end()
    expected = b""
    for number in range(400):
        line = b"%06d " % number * 20 + b"\r\n"
        end.link.write(line)
        expected += line
    end.link.flush()
    assert end.transport.writing == 1
    assert end.link.blocked_since > 0
    with pytest.MonkeyPatch.context() as patch:
        # The clocks of Python and C differ on a Mac that has slept.
        patch.setattr("time.monotonic", lambda: 1e9)
        assert 0.9e9 < end.link.blocked_since <= 1e9
    pending = end.link.pending_bytes
    assert 0 < pending < len(expected)
    assert end.link.write_ready() == 1
    end.link.write(b"last\r\n")
    end.link.flush()
    # the link has already requested a call from the reactor
    assert end.transport.writing == 1
    assert end.drain() == expected + b"last\r\n"
    assert end.link.blocked_since == 0
    end.link.write(b"again\r\n")
    end.link.flush()
    assert end.received() == b"again\r\n"


def test_output_may_need_several_writes(sockets: Sockets) -> None:
    """The output has more chunks than one sendmsg accepts."""
    end = sockets.end()
    data = random.Random(3).randbytes(6_000_000)
    end.link.write(data)
    end.link.flush()
    assert end.drain() == data


@pytest.mark.parametrize("size", [1, 100, 32_000, 32_768, 65_536, 200_000])
def test_large_payload_is_shared_by_many_readers(sockets: Sockets, size: int) -> None:
    """Each subscriber reads at its own pace."""
    writer = sockets.end()
    readers = [sockets.end() for _ in range(5)]
    for number, reader in enumerate(readers):
        reader.send(b"SUB big %d\r\n" % number)
    payloads = [random.Random(n).randbytes(size) for n in range(4)]
    for payload in payloads:
        writer.send(b"PUB big %d\r\n" % size + payload + b"\r\n")
    # one closes before it has received everything, which does not affect the others
    readers.pop().close()
    sockets.ends.pop()
    for number, reader in reversed(list(enumerate(readers))):
        header = b"MSG big %d %d\r\n" % (number, size)
        assert reader.drain() == b"".join(header + payload + b"\r\n" for payload in payloads)


def test_headers_of_large_messages_are_stripped_for_clients_without_headers(
    sockets: Sockets,
) -> None:
    plain = LinkOptions(verbose=False, pedantic=False, headers=False)
    writer, with_headers, without = sockets.end(), sockets.end(), sockets.end(plain)
    with_headers.send(b"SUB a 1\r\n")
    without.send(b"SUB a 2\r\n")
    headers, payload = b"NATS/1.0\r\nA: b\r\n\r\n", random.Random(1).randbytes(100_000)
    total = len(headers) + len(payload)
    writer.send(b"HPUB a %d %d\r\n" % (len(headers), total) + headers + payload + b"\r\n")
    assert with_headers.drain() == (
        b"HMSG a 1 %d %d\r\n" % (len(headers), total) + headers + payload + b"\r\n"
    )
    assert without.drain() == b"MSG a 2 100000\r\n" + payload + b"\r\n"


# handlers that use the router while it parses its read buffer

#: An incomplete line, for whose rest the next read needs a larger buffer.
LONG_SUB = b"SUB " + b"x" * 3000


@pytest.mark.parametrize("whose", ["its own", "another"])
def test_read_by_a_handler_leaves_the_input_in_the_kernel(sockets: Sockets, whose: str) -> None:
    """All links share one read buffer, which this read would move or overwrite."""
    end, other = sockets.end(), sockets.end()
    read = end if whose == "its own" else other
    other.send(LONG_SUB)
    later = b" 2\r\nPING\r\n" if read is other else b"PING\r\n"
    outcomes = []

    def connected(argument: bytes) -> None:
        read.theirs.sendall(later + b"PUB b 100\r\n" + bytes(100) + b"\r\n")
        outcomes.append(read.link.read_ready())

    end.handler.on["connect_received"] = connected
    assert end.send(b"CONNECT {}\r\nSUB a 1\r\nPUB a 2\r\nhi\r\n") == 0
    assert outcomes == [0]
    assert [end.received(), other.received()] == [b"MSG a 1 2\r\nhi\r\n", b""]
    assert read.ours.recv(len(later), socket.MSG_PEEK) == later
    assert read.send(b"") == 0
    assert read.received() == b"PONG\r\n"
    assert sockets.router.counters().in_msgs == 2


def test_handler_may_close_its_link_and_read_another(sockets: Sockets) -> None:
    """The rest of its input is dropped, and the buffer is free for the next read."""
    end, other = sockets.end(), sockets.end()
    other.send(b"SUB a 1\r\n" + LONG_SUB)
    other.theirs.sendall(b" 2\r\nPING\r\n")

    def connected(argument: bytes) -> None:
        end.link.unbind()
        end.link.close()
        other.link.read_ready()

    end.handler.on["connect_received"] = connected
    assert end.send(b"CONNECT {}\r\nPUB a 2\r\nhi\r\nPUB a") == 0
    assert other.received() == b""
    assert other.send(b"") == 0
    assert other.received() == b"PONG\r\n"
    assert [len(each.subject) for each in other.link.subscriptions()] == [1, 3000]


# the table of descriptors


def test_unbind_returns_unparsed_input(sockets: Sockets) -> None:
    """Afterwards output goes to the handler."""
    end = sockets.end()
    end.send(b"PING\r\nPI")
    assert end.received() == b"PONG\r\n"
    assert end.link.unbind() == b"PI"
    end.link.feed(b"PING\r\n")
    end.link.flush()
    assert end.handler.output == b"PONG\r\n"
    assert end.received() == b""


def test_unbind_keeps_an_incomplete_operation_in_the_link(sockets: Sockets) -> None:
    end = sockets.end()
    end.send(b"SUB a 1\r\nPUB a 5\r\nhel")
    assert end.link.unbind() == b""
    end.link.feed(b"lo\r\n")
    end.link.flush()
    assert end.handler.output == b"MSG a 1 5\r\nhello\r\n"


def test_unbind_passes_waiting_output_to_the_handler(small_buffers: None, sockets: Sockets) -> None:
    end = sockets.end()
    end.link.write(bytes(100_000))
    end.link.flush()
    sent = len(end.received())
    end.link.unbind()
    end.link.flush()
    assert sent + len(end.handler.output) == 100_000


def test_reused_descriptor_belongs_to_the_new_link(sockets: Sockets) -> None:
    for number in range(20):
        end = sockets.end()
        descriptor = end.ours.fileno()
        assert end.send(b"SUB a %d\r\nPING\r\n" % number) == 0
        assert end.received() == b"PONG\r\n"
        end.close()
        sockets.ends.pop()
        again = sockets.end()
        assert again.ours.fileno() == descriptor
        again.send(b"PUB a 1\r\nx\r\n")
        assert again.received() == b""
        again.close()
        sockets.ends.pop()


def test_descriptor_numbers_may_be_far_apart(sockets: Sockets) -> None:
    """The table grows with the largest one."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    end = sockets.end()
    end.link.unbind()
    high = fcntl.fcntl(end.ours, fcntl.F_DUPFD, soft - 10)
    try:
        assert end.link.bind(high, end.transport)
        assert end.send(b"PING\r\n") == 0
        assert end.received() == b"PONG\r\n"
        end.link.unbind()
    finally:
        os.close(high)


def test_links_of_two_routers_are_separate(sockets: Sockets) -> None:
    other = Sockets(native_backend().create(sockets.router.settings))
    mine, theirs = sockets.end(), other.end()
    mine.send(b"SUB a 1\r\n")
    theirs.send(b"SUB a 1\r\nPUB a 1\r\nx\r\n")
    assert (mine.received(), theirs.received()) == (b"", b"MSG a 1 1\r\nx\r\n")
    other.close()


# pausing


def test_paused_link_keeps_its_input(sockets: Sockets) -> None:
    end = sockets.end(QUIET)
    end.handler.on["connect_received"] = lambda argument: end.link.pause_input()
    end.send(b"CONNECT {}\r\nPING\r\nSUB a 1\r\n")
    end.send(b"PUB a 1\r\nx\r\n")
    assert end.received() == b""
    end.link.resume_input()
    sockets.router.flush()
    assert end.received() == b"PONG\r\nMSG a 1 1\r\nx\r\n"


def test_link_may_be_paused_in_the_middle_of_a_large_payload(sockets: Sockets) -> None:
    """This happens to a publisher that is delayed for a slow subscriber."""
    reader, writer = sockets.end(), sockets.end()
    reader.send(b"SUB a 1\r\n")
    payload = random.Random(2).randbytes(150_000)
    text = b"PUB a 150000\r\n" + payload + b"\r\nPING\r\n"
    writer.send(text[:50_000])
    writer.link.pause_input()
    writer.send(text[50_000:100_000])
    writer.link.resume_input()
    writer.send(text[100_000:])
    assert reader.drain() == b"MSG a 1 150000\r\n" + payload + b"\r\n"
    assert writer.received() == b"PONG\r\n"


def test_closed_link_drops_its_input(sockets: Sockets) -> None:
    end = sockets.end()
    end.link.write(b"bye\r\n")
    end.link.close()
    assert end.send(b"PING\r\n") == 0
    end.link.flush()
    assert end.received() == b"bye\r\n"


def test_output_of_one_turn_may_exceed_max_pending(sockets: Sockets) -> None:
    """The limit does not apply to output that the socket accepts in the same turn."""
    sockets.router.settings = RouterSettings(max_pending=40_000)
    reader, writer = sockets.end(), sockets.end()
    reader.send(b"SUB a 1\r\n")
    reader.ours.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
    text = b"PUB a 1000\r\n" + b"x" * 1000 + b"\r\n"
    writer.link.feed(text * 100)
    sockets.router.flush()
    assert reader.drain() == (b"MSG a 1 1000\r\n" + b"x" * 1000 + b"\r\n") * 100
    assert not reader.link.closed
    assert ("peer1", "fault") not in [entry[:2] for entry in sockets.log]


def test_full_socket_makes_a_slow_consumer_in_the_same_turn(sockets: Sockets) -> None:
    sockets.router.settings = RouterSettings(max_pending=40_000)
    reader, writer = sockets.end(), sockets.end()
    reader.send(b"SUB a 1\r\n")
    writer.link.feed((b"PUB a 1000\r\n" + b"x" * 1000 + b"\r\n") * 2000)
    faults = [entry[2] for entry in sockets.log if entry[:2] == ("peer1", "fault")]
    assert faults == ["SlowConsumer"]
    assert reader.transport.writing
