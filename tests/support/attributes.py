"""The attributes of an object, wherever it keeps them."""

from types import MemberDescriptorType

__all__ = ["attributes"]


def attributes(item):
    """The same as ``vars``, with the slots that are set."""
    slots = {
        name: getattr(item, name)
        for kind in type(item).__mro__
        for name in vars(kind).get("__slots__", ())
        if isinstance(vars(kind).get(name), MemberDescriptorType) and hasattr(item, name)
    }
    return {**getattr(item, "__dict__", {}), **slots}
