"""A ``dataclass`` decorator that is fast until a class has many instances.

The decorator of the standard library generates and compiles up to six methods for each class. That
takes about a millisecond per class. For a hundred classes, it took a third of the server's start,
mostly for options that were not set.

The decorator here shares five of the methods between all classes. The first instances are filled
field by field, since most classes of a server have only a few. After that, ``__init__`` is
compiled, and creating instances is as fast as with the standard library. ``fields``, ``replace``
and ``asdict`` work as with other dataclasses.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from dataclasses import MISSING, FrozenInstanceError
from typing import TYPE_CHECKING, Any

__all__ = ["dataclass"]

#: the number of instances for which filling them field by field takes less time than compiling
_FILLED_INSTANCES = 16


def _compared(value: Any) -> tuple[object, ...]:
    return tuple([getattr(value, f.name) for f in dataclasses.fields(value) if f.compare])


def _equal(self: Any, other: object) -> Any:
    if other.__class__ is not self.__class__:
        return NotImplemented
    return _compared(self) == _compared(other)


def _hash(self: Any) -> int:
    return hash(_compared(self))


def _show(self: Any) -> str:
    shown = [f"{f.name}={getattr(self, f.name)!r}" for f in dataclasses.fields(self) if f.repr]
    return f"{self.__class__.__qualname__}({', '.join(shown)})"


def _refuse_to_set(self: object, name: str, value: object) -> None:
    raise FrozenInstanceError(f"cannot assign to field {name!r}")


def _refuse_to_delete(self: object, name: str) -> None:
    raise FrozenInstanceError(f"cannot delete field {name!r}")


def _state(self: Any) -> tuple[object, ...]:
    return tuple([getattr(self, field.name) for field in dataclasses.fields(self)])


def _restore(self: Any, state: tuple[object, ...]) -> None:
    for field, value in zip(dataclasses.fields(self), state, strict=True):
        object.__setattr__(self, field.name, value)


def _fill(instance: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
    """Do what ``__init__`` does, without compiling it.

    :return: false if the arguments do not fit the fields. Then the compiled method has to raise the
        error.
    """
    fields = dataclasses.fields(instance)
    positional = [field.name for field in fields if field.init and not field.kw_only]
    given = dict(zip(positional, args, strict=False))
    if len(given) != len(args) or not given.keys().isdisjoint(kwargs):
        return False
    given |= kwargs
    for field in fields:
        if field.init and field.name in given:
            value = given.pop(field.name)
        elif field.default_factory is not MISSING:
            value = field.default_factory()
        elif not field.init:
            # the default, if any, is an attribute of the class
            continue
        elif field.default is MISSING:
            return False
        else:
            value = field.default
        object.__setattr__(instance, field.name, value)
    if given:
        return False
    if hasattr(instance, "__post_init__"):
        instance.__post_init__()
    return True


def _compile_init(made: Any, kw_only: bool) -> Callable[..., None]:
    """Compile the ``__init__`` that the standard library would generate."""
    parameters, body = ["self"], []
    names: dict[str, Any] = {"STORE": object.__setattr__, "MADE": MISSING}
    if kw_only:
        parameters.append("*")
    for field in dataclasses.fields(made):
        name, value = field.name, field.name
        if field.default_factory is not MISSING:
            names[f"new_{name}"] = field.default_factory
            value = f"new_{name}()"
            if field.init:
                parameters.append(f"{name}=MADE")
                value = f"{value} if {name} is MADE else {name}"
        elif field.init and field.default is MISSING:
            parameters.append(name)
        elif field.init:
            names[f"default_{name}"] = field.default
            parameters.append(f"{name}=default_{name}")
        else:
            # the default, if any, is an attribute of the class
            continue
        body.append(f"STORE(self, {name!r}, {value})")
    if hasattr(made, "__post_init__"):
        body.append("self.__post_init__()")
    text = f"def __init__({', '.join(parameters)}):\n " + "\n ".join(body or ["pass"])
    exec(text, names)
    init: Callable[..., None] = names["__init__"]
    init.__qualname__ = f"{made.__qualname__}.__init__"
    return init


if TYPE_CHECKING:
    from dataclasses import dataclass
else:

    def dataclass(
        made: type | None = None,
        /,
        *,
        frozen: bool = False,
        eq: bool = True,
        kw_only: bool = False,
        slots: bool = False,
    ) -> Any:
        """The same as :func:`dataclasses.dataclass`, with the options that this package uses."""
        if made is None:
            return lambda decorated: dataclass(
                decorated, frozen=frozen, eq=eq, kw_only=kw_only, slots=slots
            )
        # The standard library handles fields, defaults and order. For slots, it creates a new
        # class.
        made = dataclasses.dataclass(
            init=False, repr=False, eq=False, kw_only=kw_only, slots=slots
        )(made)

        instances = 0

        def initialize(self: Any, *args: Any, **kwargs: Any) -> None:
            nonlocal instances
            instances += 1
            if instances > _FILLED_INSTANCES or not _fill(self, args, kwargs):
                made.__init__ = init = _compile_init(made, kw_only)
                init(self, *args, **kwargs)

        methods = {"__init__": initialize, "__repr__": _show}
        if eq:
            methods["__eq__"] = _equal
            methods["__hash__"] = _hash if frozen else None
        if slots:
            methods |= {"__getstate__": _state, "__setstate__": _restore}
        if frozen:
            methods |= {"__setattr__": _refuse_to_set, "__delattr__": _refuse_to_delete}
        for name, method in methods.items():
            # a class may define its own
            if name not in made.__dict__ or (name == "__hash__" and made.__hash__ is None):
                setattr(made, name, method)
        return made
