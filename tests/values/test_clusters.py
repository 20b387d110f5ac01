"""Valid and invalid cluster names."""

from __future__ import annotations

import pytest

from pubsub.values.clusters import cluster_name_fault


@pytest.mark.parametrize(
    ("name", "fault"),
    [
        ("", ""),
        ("east", ""),
        ("_east", ""),
        ("far east", "cluster name cannot contain spaces"),
        ("far\teast", "cluster name cannot contain spaces"),
        ("east\r\nRMSG $G a 0", "cluster name cannot contain spaces"),
        ("_", "cluster name is reserved"),
        pytest.param("x" * 512, "", id="longest"),
        pytest.param("x" * 513, "cluster name cannot have more than 512 characters", id="too long"),
    ],
)
def test_cluster_names_are_checked(name: str, fault: str) -> None:
    assert cluster_name_fault(name) == fault
