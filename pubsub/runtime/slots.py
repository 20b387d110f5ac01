"""Keeps the attributes of large objects fast.

CPython specializes the access to attributes, and the calls of methods, only for objects with fewer
than 30 attributes outside their slots. A larger one gets a dictionary of its own, which each access
has to search. That costs a stream about 7 % of the CPU time for a single message.
"""

from __future__ import annotations

from typing import Any

__all__ = ["Slotted"]


class Slotted(type):
    """The metaclass of a class with a slot for each attribute that its methods assign to ``self``.

    Its objects still take other attributes, such as those of a base class, or those with a default
    in the class. Only these are in ``vars()``.
    """

    def __new__(cls, name: str, bases: tuple[type, ...], namespace: dict[str, Any]) -> Slotted:
        """Add the slots to the namespace of a class statement."""
        slots = [
            each
            for each in namespace.get("__static_attributes__", ())
            if each not in namespace and not any(hasattr(base, each) for base in bases)
        ]
        namespace["__slots__"] = (*slots, *(() if bases else ("__dict__", "__weakref__")))
        # CPython would reserve its 30 places for these names.
        namespace["__static_attributes__"] = ()
        return super().__new__(cls, name, bases, namespace)
