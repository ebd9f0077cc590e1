"""The records of the scenarios whose clients judge the servers themselves."""

from typing import final

import msgspec

from refjs.core.types.units import Nanos


@final
class CrossingsChecked(msgspec.Struct, frozen=True, tag="crossings", omit_defaults=True):
    """The number of deliveries that crossed a leaf node connection, and the violations found among all deliveries."""

    at: Nanos
    deliveries: int
    violations: tuple[str, ...] = ()


@final
class FlowChecked(msgspec.Struct, frozen=True, tag="flow", omit_defaults=True):
    """The situation in which a run has checked flow control, the number of checks, and the violation that ended it."""

    at: Nanos
    situation: str
    checks: int
    violations: tuple[str, ...] = ()
