"""A replacement for ``dataclasses.dataclass`` that generates each method on first use.

The standard ``dataclass`` decorator takes about 0.5 ms per class, which would be nearly half of refjs's import time.
Most programs use only a few of refjs's dataclasses. Type checkers and mypyc treat this replacement as the standard
``dataclass`` decorator.
"""

import dataclasses
import inspect
from annotationlib import Format, get_annotations
from collections.abc import Callable
from types import FunctionType
from typing import TYPE_CHECKING, Final, final

_NOTHING: Final = object()
"""The sentinel default for a field whose value comes from a default factory."""
_COMPILED: Final = "__mypyc_attrs__"
_PARAMETERS: Final = "__dataclass_params__"
_SIGNATURE: Final = "__signature__"
_ATTRIBUTES: Final = ("__dataclass_fields__", _PARAMETERS, "__match_args__")
_MAKING: Final = {
    "init": ("__init__", _SIGNATURE, _PARAMETERS),
    "repr": ("__repr__", _PARAMETERS),
    "eq": ("__eq__", "__hash__", _PARAMETERS),
}
"""The class attributes that each ``dataclass`` option affects."""
_UNLIKE_OTHERS: Final = ("__init__", "__hash__", _PARAMETERS)
"""The class attributes that ``dataclass`` generates differently if the class is frozen."""


def _lazy_dataclass[T](
    *, slots: bool, init: bool = True, frozen: bool = False, kw_only: bool = False
) -> Callable[[type[T]], type[T]]:
    """Return a decorator that is equivalent to ``dataclasses.dataclass``."""
    assert slots, "all refjs dataclasses must use slots=True"

    def decorate(cls: type[T]) -> type[T]:
        if any(map(dataclasses.is_dataclass, cls.__mro__[1:])):  # Let the standard library handle inherited fields.
            return dataclasses.dataclass(slots=True, init=init, frozen=frozen, kw_only=kw_only)(cls)
        # A field may name the class itself, or a class that is defined later.
        cls.__annotations__ = get_annotations(cls, format=Format.FORWARDREF)
        own, fields = dict(vars(cls)), cls.__annotations__
        kept = {name: own[name] for name in (*fields, "__module__", "__post_init__") if name in own}

        def from_library(name: str) -> object:
            """Generate the class attribute ``name`` by applying the standard ``dataclass`` to a copy of the class."""
            parts = {part: name in names for part, names in _MAKING.items()}
            model = type(cls.__name__, (), {**kept, "__annotations__": fields, "__doc__": "Has the same fields."})
            dataclasses.dataclass(**parts, frozen=frozen and name in _UNLIKE_OTHERS, kw_only=kw_only)(model)
            return inspect.signature(model) if name == _SIGNATURE else vars(model)[name]

        def make(name: str) -> object:
            usual = _generate_init(cls, kept, frozen=frozen, kw_only=kw_only) if name == "__init__" else None
            wanted = from_library(name) if usual is None else usual
            setattr(made, name, wanted)
            return wanted

        names = ["__repr__", "__eq__"]
        if init:
            names.append("__init__")
        if frozen:
            names.append("__hash__")
        attributes = [*_ATTRIBUTES, *([_SIGNATURE] if init else [])]
        given: dict[str, object] = {"__hash__": None, **{name: _make_lazy_method(make, name) for name in names}}
        given |= {name: _LateAttribute(make, name) for name in attributes}
        made = _build_slotted_class(cls, given | (_FROZEN if frozen else {}))
        return made

    return decorate


if TYPE_CHECKING:
    from dataclasses import dataclass as dataclass  # noqa: PLC0414 - explicit re-export
else:
    dataclass = _lazy_dataclass


def _generate_init(cls: type[object], kept: dict[str, object], *, frozen: bool, kw_only: bool) -> FunctionType | None:
    """Generate a simple ``__init__`` five times faster than the standard library does.

    Return ``None`` if a field uses ``init=False`` or ``kw_only=True``.
    """
    scope: dict[str, object] = {"put_field": object.__setattr__, "not_given": _NOTHING}
    takes = ["self", "*"] if kw_only else ["self"]
    puts = []
    for name in cls.__annotations__:
        default: object = kept.get(name, dataclasses.MISSING)
        factory: object = dataclasses.MISSING
        given = name
        if isinstance(default, dataclasses.Field):
            if not default.init or default.kw_only is True:
                return None
            factory, default = default.default_factory, default.default
        if factory is not dataclasses.MISSING:
            default, given = _NOTHING, f"make_{name}() if {name} is not_given else {name}"
        scope |= {f"default_{name}": default, f"make_{name}": factory}
        takes.append(name if default is dataclasses.MISSING else f"{name}=default_{name}")
        puts.append(f"put_field(self, {name!r}, {given})" if frozen else f"self.{name} = {given}")
    puts += ["self.__post_init__()"] if "__post_init__" in kept else []
    exec(f"def __init__({', '.join(takes)}):\n  {'; '.join(puts) or 'pass'}", scope)  # noqa: S102 - as dataclasses does
    written = scope["__init__"]
    assert isinstance(written, FunctionType)
    written.__annotations__ = {**cls.__annotations__, "return": None}
    written.__qualname__ = f"{cls.__qualname__}.__init__"
    return written


def _make_lazy_method(make: Callable[[str], object], name: str) -> Callable[..., object]:
    """Return a stub that generates the real method on its first call and then delegates to that method."""

    def first_use(self: object, *args: object, **kwargs: object) -> object:
        method = make(name)
        assert callable(method), name
        found: object = method(self, *args, **kwargs)
        return found

    return first_use


@final
class _LateAttribute:
    """A class attribute that is generated on first access."""

    def __init__(self, make: Callable[[str], object], name: str) -> None:
        self._make = make
        self._name = name

    def __get__(self, _instance: object, _owner: type[object]) -> object:
        return self._make(self._name)


def _build_slotted_class[T](cls: type[T], given: dict[str, object]) -> type[T]:
    """Return the class ``cls`` with ``__slots__`` and the attributes in ``given`` added.

    A class that mypyc compiled already has a fixed set of attributes and does not need ``__slots__``.
    """
    own = dict(vars(cls))
    if _COMPILED in own:
        for name in given.keys() - own.keys():
            setattr(cls, name, given[name])
        return cls
    fields = tuple(cls.__annotations__)
    kept = {name: what for name, what in own.items() if name not in {*fields, "__dict__", "__weakref__"}}
    make: Callable[..., type[T]] = type(cls)
    return make(cls.__name__, cls.__bases__, {**given, **kept, "__slots__": fields, "__qualname__": cls.__qualname__})


def _refuse_frozen_setattr(_record: object, name: str, _value: object) -> None:
    raise dataclasses.FrozenInstanceError(f"cannot assign to field {name!r}")


def _refuse_frozen_delattr(_record: object, name: str) -> None:
    raise dataclasses.FrozenInstanceError(f"cannot delete field {name!r}")


def _reduce_for_pickle(record: object) -> tuple[object, ...]:
    """Implement pickling for a frozen dataclass.

    mypyc's default pickling assigns to the fields, which a frozen class does not allow.
    """
    return _unpickle_record, (type(record), [getattr(record, name) for name in type(record).__annotations__])


def _unpickle_record(cls: type[object], values: list[object]) -> object:
    """Rebuild a record. A field that was added after the pickle was written gets its default."""
    return cls(**dict(zip(cls.__annotations__, values, strict=False)))


_FROZEN: Final = {
    "__setattr__": _refuse_frozen_setattr,
    "__delattr__": _refuse_frozen_delattr,
    "__reduce__": _reduce_for_pickle,
}
