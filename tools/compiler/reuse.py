"""For mypyc, as a plugin of mypy: what it can do for the records of the core (docs/decisions/0005).

They are made and freed all the time, one after the other, so the memory of the last one is kept for the next one of
its class.  Those in ``RECORDS`` refer to nothing that refers back to them: the collector of garbage need not know of
them, which saves it most of its work, and each of them 16 bytes.  Records are the classes that have slots; mypyc would
have to be told of each in its source, which says nothing of compilers.
"""

from collections.abc import Callable
from typing import Final

from mypy.nodes import (
    ARG_NAMED,
    ARG_POS,
    AssignmentStmt,
    CallExpr,
    ClassDef,
    Expression,
    IntExpr,
    MemberExpr,
    NameExpr,
    StrExpr,
)
from mypy.plugin import ClassDefContext, Plugin

RECORDS: Final = (
    "refjs.core.types.message",
    "refjs.core.wire.operations",
    "refjs.core.engine.events",
    "refjs.core.stream.entries",
    "refjs.core.consumer.consumer",
    "refjs.core.consumer.entries",
    "refjs.core.consumer.pending",
    "refjs.core.replica.entries",
    "refjs.core.replica.outcomes",
    "refjs.core.jetstream.consumers.acks",
    "refjs.core.jetstream.consumers.reply_subjects",
    "refjs.core.raft.messages",
    "refjs.core.cluster.routes.events",
)
"""Modules whose final classes with slots are no part of any circle."""


class Reuse(Plugin):
    """Marks classes with slots as if ``@mypyc_attr(free_list_len=1)`` stood before them, or ``"acyclic"`` as well."""

    def get_customize_class_mro_hook(self, fullname: str) -> Callable[[ClassDefContext], None] | None:
        """Return what is done with the class ``fullname``."""
        return _mark if fullname.startswith(("refjs.", "sim.")) else None


def _mark(context: ClassDefContext) -> None:
    record = context.cls
    is_marked = any(isinstance(mark, CallExpr) and isinstance(mark.callee, MemberExpr) for mark in record.decorators)
    if not is_marked and (_says_slots(record) or any(map(_asks_for_slots, record.decorators))):
        is_apart = record.fullname.rpartition(".")[0] in RECORDS and any(map(_is_final, record.decorators))
        words = [StrExpr("acyclic")] if is_apart else []
        kinds, names = [ARG_POS] * len(words), [None] * len(words)
        marks = [*words, IntExpr(1)], [*kinds, ARG_NAMED], [*names, "free_list_len"]
        record.decorators.append(CallExpr(_mypyc_attr(), *marks))


def _says_slots(record: ClassDef) -> bool:
    return any(
        isinstance(line, AssignmentStmt)
        and isinstance(line.lvalues[0], NameExpr)
        and line.lvalues[0].name == "__slots__"
        for line in record.defs.body
    )


def _asks_for_slots(decorator: Expression) -> bool:
    return isinstance(decorator, CallExpr) and "slots" in decorator.arg_names


def _is_final(decorator: Expression) -> bool:
    return isinstance(decorator, NameExpr) and decorator.name == "final"


def _mypyc_attr() -> MemberExpr:
    """Return ``__import__("mypy_extensions").mypyc_attr``, which means the same in every module."""
    package = CallExpr(NameExpr("__import__"), [StrExpr("mypy_extensions")], [ARG_POS], [None])
    marker = MemberExpr(package, "mypyc_attr")
    marker.fullname = "mypy_extensions.mypyc_attr"
    return marker


def plugin(_version: str) -> type[Plugin]:
    """Return the plugin; mypy calls this."""
    return Reuse
