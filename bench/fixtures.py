"""Measures how long the fixture ``pubsub_cluster`` takes: ``python -m bench.fixtures [ROUNDS]``.

The first cluster of a test run also waits for the imports of the process that forks the servers.
"""

from __future__ import annotations

import argparse
import tempfile
import time

from pubsub.testing.cluster import ChildCluster


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rounds", type=int, nargs="?", default=5)
    for number in range(1, parser.parse_args().rounds + 1):
        with tempfile.TemporaryDirectory() as directory:
            began = time.monotonic()
            with ChildCluster(directory):
                ready = time.monotonic()
            stop = time.monotonic() - ready
        print(f"cluster {number}: ready in {ready - began:.2f} s, stopped in {stop:.2f} s")


if __name__ == "__main__":
    main()
