"""Plugins extend the values that interfaces pass, with the standard library."""

from __future__ import annotations

import inspect
from dataclasses import FrozenInstanceError, dataclass

import pytest

from pubsub.interfaces import Identity


def test_frozen_subclass_of_identity() -> None:
    @dataclass(frozen=True)
    class Employee(Identity):
        department: str = ""

    employee = Employee(user="joe", department="sales")
    assert (employee.user, employee.department) == ("joe", "sales")
    with pytest.raises(FrozenInstanceError):
        employee.user = "ann"


def test_signature_names_the_fields() -> None:
    assert "permissions" in inspect.signature(Identity).parameters
