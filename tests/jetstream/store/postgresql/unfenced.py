"""A server that writes to the database even after another one has taken over.

The tests start it in place of a correct one, to show that they notice the fault.
"""

from __future__ import annotations

import sys
from typing import Any

from pubsub.jetstream.store.postgresql import tables


def main() -> int:
    """Start the server without the fence."""
    from pubsub.__main__ import main as serve

    write = tables.write

    def write_always(connection: Any, epoch: int, before: int, *changes: Any) -> int:
        row = tables.read_writer(connection)
        return write(connection, row.epoch, row.change, *changes)

    tables.write = write_always
    tables.show_life = lambda connection, epoch, last: ""
    return serve()


if __name__ == "__main__":
    sys.exit(main())
