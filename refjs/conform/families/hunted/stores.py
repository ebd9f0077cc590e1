"""Test cases in which a server opens a store that was written with other settings or by an earlier program."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import FAR, create_consumer, info, publish
from refjs.conform.families.hunted.lifetimes import generate_restart_history
from refjs.conform.families.hunted.steps import add_idle_restart_steps, add_single_pull_steps
from refjs.conform.traces.builder import Case, TraceBuilder
from refjs.conform.traces.setup import Account, Setup

_EACH: Final = 8
"""The number of cases for each theme. The cases take turns at the patterns of clean shutdowns and kills."""
_THEMES: Final = ("removals", "thinning", "consumers", "workqueue")
_WITHOUT_CONSUMERS: Final = ("removals", "thinning", "limits")
"""The themes for a key rotation, in which nats-server loses its consumers (docs/lists/nats-server-bugs.md).

They also apply to frequent fsyncs, which delay consumers unpredictably.
"""
_COMPACTING: Final = 4
"""A short sync interval gets this many times as many cases, because only then does nats-server compact blocks."""
_OLD, _NEW = "first-key", "second-key"
_AES: Final = Setup(key=_OLD, cipher="aes")
_CHACHA: Final = Setup(key=_OLD, cipher="chacha")
_ACCOUNT: Final = (Account(name="A"),)
_CHANGES: Final[Mapping[str, tuple[Sequence[Setup | None], str]]] = {
    "aes": ((_AES, None, None, None), "A store that is encrypted with AES"),
    "chacha": ((_CHACHA, None, None, None), "A store that is encrypted with ChaCha20"),
    "first key": ((Setup(), _CHACHA, None, None), "A store that is encrypted after its first run"),
    "cipher": ((_CHACHA, _AES, None, _CHACHA), "A store whose cipher changes"),
    "rotation": (
        (_AES, Setup(key=_NEW, prev_key=_OLD, cipher="aes"), Setup(key=_NEW, cipher="aes"), None),
        "A store whose key is rotated",
    ),
    "rotation and cipher": (
        (
            Setup(accounts=_ACCOUNT, key=_OLD, cipher="chacha"),
            Setup(accounts=_ACCOUNT, key=_NEW, prev_key=_OLD, cipher="aes"),
            None,
            Setup(accounts=_ACCOUNT, key=_NEW, cipher="aes"),
        ),
        "An account's store whose key and cipher change",
    ),
    "compaction": ((Setup(sync_interval="100ms"), None, None, None), "A store that is compacted often"),
    "always": ((Setup(sync_interval="always"), None, None, None), "A store that is synced after each write"),
    "upgrade": ((Setup(earlier=True), Setup(), None, None), "A store of an earlier program"),
    "encrypted upgrade": (
        (Setup(earlier=True, key=_OLD, cipher="aes"), _AES, None, None),
        "An encrypted store of an earlier program",
    ),
}
"""The set-ups for a server's four starts, and the topic for the case's title. None keeps the previous set-up."""
_KILLS: Final = ((False, False, False), (False, True, True))
_IDLE: Final = {"plain": Setup(), "aes": _AES, "chacha": _CHACHA}
_FILE_NAMES: Final = ("obs", "msgs", "streams", "consumers", "meta", "index", "batches", "snapshots")
"""Names that servers give to the files and folders of a store."""


def _build_double_idle_restart_case(name: str, compression: str, kills: Sequence[bool]) -> Case:
    """Restart twice without a write in between, so that the server must save state that it has just recovered."""
    trace = TraceBuilder()
    trace.restart(setup=_IDLE[name])
    trace.create(storage="file", compression=compression)
    publish(trace, "aba")
    create_consumer(trace, {"ack_wait": FAR})
    for kill in kills:
        add_idle_restart_steps(trace, kill=kill)
    trace.request_stream_info()
    add_single_pull_steps(trace, 1)
    info(trace)
    ends = ",".join("kill" if kill else "stop" for kill in kills)
    rule = "CFG-JS-005" if _IDLE[name].key else "STR-SEQ-004"
    return trace.case(f"stores/idle/{name}/{compression}/{ends}", "A stream survives two restarts in a row.", rule)


def _reserved_folder_name_case(name: str) -> Case:
    """Use a stream and a consumer whose name a server may also use for a folder, beside others that are removed."""
    trace = TraceBuilder()
    trace.restart(setup=Setup(accounts=_ACCOUNT))  # The account keeps the name apart from other cases.
    trace.create(name, storage="file", subjects=["other%"])
    trace.publish("other%", "x")
    trace.create(storage="file")
    for consumer in (name, "x" * 256, "C"):
        create_consumer(trace, {"ack_wait": FAR}, consumer)
    trace.ask("CONSUMER.DELETE.%S.C")
    trace.create("x" * 256, storage="file", subjects=["long%"])
    add_idle_restart_steps(trace, kill=False)
    trace.request_stream_info(name)
    info(trace, name)
    title = "A stream and a consumer survive a restart if their name is that of a folder in the store."
    return trace.case(f"stores/names/{name}", title, "STR-SEQ-004")


def cases() -> Iterator[Case]:
    """Yield idle runs, names of folders, and random histories for each change of the settings."""
    for name, compression, kills in product(_IDLE, ("none", "s2"), ((True, False), (False, True))):
        yield _build_double_idle_restart_case(name, compression, kills)
    yield from map(_reserved_folder_name_case, _FILE_NAMES)
    for name, (setups, subject) in _CHANGES.items():
        rule = "CFG-JS-005" if any(setup and setup.key for setup in setups) else "STR-SEQ-004"
        is_plain = not any(setup and (setup.prev_key or setup.sync_interval) for setup in setups)
        for theme in _THEMES if is_plain else _WITHOUT_CONSUMERS:
            for number in range(_EACH * (_COMPACTING if name == "compaction" else 1)):
                trace = generate_restart_history(theme, f"{name} {number}", number // 2, _KILLS[number % 2], setups)
                yield trace.case(f"stores/{name}/{theme}/{number}", f"{subject} keeps its streams and consumers.", rule)
