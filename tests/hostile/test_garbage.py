"""Random bytes and mutated conversations sent to a running server, the same in each run."""

from __future__ import annotations

import os
import random
from contextlib import suppress

import pytest

from pubsub.testing.logged import logged_exception
from tests.fuzz.mutations import CORPUS, mutate
from tests.hostile.peers import Witness, hello
from tests.hostile.servers import Starter, eventually
from tests.support.thorough import rounds

ROUNDS = int(os.environ.get("PUBSUB_FUZZ_ROUNDS", rounds(60, 300)))

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize("kind", ["bytes", "letters", "conversations"])
def test_server_survives_and_other_clients_receive_everything(start: Starter, kind: str) -> None:
    server = start("max_control_line: 64\nmax_payload: 1000\n")
    witness = Witness(server.client(), server.client())
    draw = random.Random(kind)
    for number in range(ROUNDS):
        if kind == "bytes":
            data = draw.randbytes(draw.randint(1, 400))
        elif kind == "letters":
            data = bytes(draw.choices(b"PUBSHCONEIFG+-ERK \r\n\t01{}", k=draw.randint(1, 200)))
        else:
            data = mutate(draw, hello() + b"".join(draw.sample(CORPUS, draw.randint(1, 4))))
        # not to the subject of the witness, which would receive it as a valid message
        data = data.replace(b"witness", b"wetness")
        with server.peer() as peer:
            if number % 3:
                peer.send(data)
            else:
                peer.trickle(data)
            witness.speak()
            if number % 5 == 0:
                peer.reset()
            elif number % 5 == 1:
                with suppress(OSError):  # the connection may be closed already
                    peer.half_close()
                peer.rest()
        if number % 10 == 0:
            witness.check()
    witness.check()
    eventually(lambda: server.varz("connections") == 2, "all of them are gone")
    assert not logged_exception(server.log)
