"""A program that repeatedly sends PING and waits for PONG: ``ping.py PORT CONNECT [PID]``.

At the end of its standard input, it prints the time until each answer in milliseconds, the longest
last. With the server's process id, a wait is the elapsed time or, if that is less, the processor
time that the server used in the meantime. It ends when the kernel receives the answer, which can be
long before this program gets a processor again. So other programs on the machine do not affect the
result.

This is a separate program, because a thread would have to wait for the other threads of its
process.
"""

from __future__ import annotations

import os
import select
import socket
import struct
import sys
import time
from contextlib import suppress

#: Linux's option for the time at which data was received, which Python has no name for.
_SO_TIMESTAMPNS = 35
_TIMESPEC = struct.Struct("ll")


def receive(sock: socket.socket) -> tuple[bytes, float]:
    """Return data, and when it arrived in epoch seconds: now, unless the kernel has noted it."""
    data, notes, _, _ = sock.recvmsg(4096, socket.CMSG_SPACE(_TIMESPEC.size))
    if not notes:
        return data, time.time()
    seconds, nanoseconds = _TIMESPEC.unpack(notes[0][2])
    return data, seconds + nanoseconds / 1e9


def processor_time(pid: int) -> float:
    """The seconds that all threads of a process have used: any of them can hold the GIL."""
    # This is the result of clock_getcpuclockid on Linux, which Python has no function for.
    return time.clock_gettime(~pid << 3 | 2)


def main(port: int, connect: bytes, pid: int = 0) -> None:
    """Ping until standard input ends."""

    def used() -> float:
        return processor_time(pid) if pid else 0.0

    if not pid:
        # In this mode, other programs affect the result, so this one gets a high priority. Only
        # root may set it.
        with suppress(OSError):
            os.nice(-5)
    sock = socket.create_connection(("127.0.0.1", port))
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if pid:
        sock.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)
    sock.recv(65536)
    sock.sendall(b"CONNECT %b\r\n" % connect)
    waits = []
    while not select.select([sys.stdin], [], [], 0.0005)[0]:
        before, began = used(), time.time()
        sock.sendall(b"PING\r\n")
        answer = b""
        while b"PONG\r\n" not in answer:  # a PING of the server may follow
            more, arrived = receive(sock)
            if not more:
                sys.exit("the server has closed the connection")
            answer += more
        passed = arrived - began
        waits.append(min(passed, used() - before) if pid else passed)
        if len(waits) == 1:
            sys.stdout.write("ready\n")
            sys.stdout.flush()
    sys.stdout.write(" ".join(f"{wait * 1000:.3f}" for wait in sorted(waits)) + "\n")


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2].encode(), *map(int, sys.argv[3:]))
