"""Classes whose slots follow from their methods."""

import gc
import weakref

import pytest

from pubsub.runtime.slots import Slotted


class Base:
    def __init__(self):
        self.inherited = "base"

    @property
    def size(self):
        return self._size

    @size.setter
    def size(self, size):
        self._size = 2 * size


class Derived(Base, metaclass=Slotted):
    failure = None

    def __init__(self):
        super().__init__()
        self.name, self.size = "own", 1

    def fail(self):
        self.failure, self.reason = "failed", "full"


class Alone(metaclass=Slotted):
    def __init__(self):
        self.itself = self


def test_own_attributes_are_slots_and_the_others_are_not():
    made = Derived()
    assert Derived.__slots__ == ("name", "reason")
    assert (made.name, vars(made)) == ("own", {"inherited": "base", "_size": 2})


def test_a_default_of_the_class_holds_until_an_object_replaces_it():
    made, other = Derived(), Derived()
    made.fail()
    assert (made.failure, made.reason, other.failure) == ("failed", "full", None)
    with pytest.raises(AttributeError):
        _ = other.reason


def test_an_object_without_a_base_takes_further_attributes_and_is_collected():
    made = Alone()
    made.further = 1
    assert vars(made) == {"further": 1}
    reference = weakref.ref(made)
    del made
    gc.collect()
    assert reference() is None
