"""Options that do not work with several workers are refused."""

from __future__ import annotations

import pytest

from pubsub.config.build import configure
from pubsub.errors import InvalidOption
from pubsub.launch.workers.check import check_workers, count_workers
from pubsub.runtime.container import usable_cores


def test_number_of_workers() -> None:
    assert count_workers(configure(text="workers: 3", path="f").options) == 3
    cores = usable_cores()
    assert count_workers(configure(text="workers: auto", path="f").options) == cores


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "needs the account"),
        ("listen: ['unix:/tmp/s']", "needs a TCP port"),
    ],
)
def test_refused_options(text: str, reason: str) -> None:
    system = "accounts { SYS {} }, system_account: SYS"
    if not text:
        system = "accounts { SYS {}, '$WORKERS' {} }, system_account: SYS"
    options = configure(text=f"{system}\n{text}\nworkers: 2", path="f").options
    with pytest.raises(InvalidOption, match=rf"workers: .*{reason}") as caught:
        check_workers(options)
    assert (caught.value.file, caught.value.line) == ("f", 3)
