"""Replaces the clocks, randomness, threads and signals that an application sees, and keeps it from real sockets."""

import asyncio
import os
import queue
import random
import signal
import socket
import sqlite3
import subprocess
import sys
import threading
import time
import uuid
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from importlib import import_module
from typing import Any, Final, Protocol
from unittest.mock import patch

import time_machine

from refjs.core.types.units import SECOND
from sim.app.databases import Databases, SimulatedConnection
from sim.app.loop import Surroundings, VirtualLoop
from sim.app.scheduler import Scheduler
from sim.app.threads import VirtualLock, join_thread, start_thread
from sim.world.world import EPOCH_NS

_NODE: Final = 0x02_00_00_00_00_01
_NO_SOCKET: Final = "opened a real socket; replace other services with objects in memory, or use --exec"
_NO_PROCESS: Final = "started a process; replace that program with a function, or use --exec"
_NAMES: Final = frozenset(
    {"monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns", "time", "_time", "time_ns", "sleep"}
    | {"urandom", "_urandom", "Lock", "_allocate_lock", "SimpleQueue", "new_event_loop", "Loop", "connect"}
    | {"signal", "raise_signal", "kill", "fork", "_exit", "getaddrinfo", "gethostbyname", "Connection", "getnode"}
)
"""The names under which a module may have imported a replaced function."""
_VIRTUAL: Final[dict[Callable[..., Any], Callable[..., Any]]] = {}
"""The replacement of each function in the current run. A library may keep a wrapper from an earlier run."""


class Host(Surroundings, Protocol):
    """The run whose application is isolated."""

    databases: Databases

    def create_loop(self) -> VirtualLoop:
        """Return a new event loop."""


def isolate_application(host: Host, stack: ExitStack) -> None:
    """Apply the replacements until ``stack`` closes. Except for the wall clock, they affect only the application."""
    scheduler, seed_of = host.scheduler, random.Random.seed
    entropy = random.Random(f"entropy {scheduler.world.seed}")

    def reseed(generator: random.Random, a: Any = None, version: int = 2) -> None:
        seed_of(generator, entropy.getrandbits(128) if a is None else a, version)

    # time-machine changes the real functions, so it must start before they are wrapped.
    traveller = stack.enter_context(time_machine.travel(EPOCH_NS // SECOND, tick=False))
    scheduler.on_resume = lambda: traveller.move_to((EPOCH_NS + scheduler.now) / SECOND)
    _VIRTUAL.update(
        _build_stdlib_replacements(host) | _build_signal_replacements(host) | {os.urandom: entropy.randbytes}
    )
    stack.callback(_VIRTUAL.clear)
    pairs: list[tuple[Any, Any]] = [(real, _Switch(real)) for real in _VIRTUAL]
    pairs += [(threading.Lock, VirtualLock), (queue.SimpleQueue, vars(queue)["_PySimpleQueue"])]
    pairs += [(sqlite3.Connection, SimulatedConnection)]
    host.databases.redirect_connections(stack)
    _patch_module_references({id(real): new for real, new in pairs})
    stack.callback(_patch_module_references, {id(new): real for real, new in pairs})
    methods: list[tuple[Any, str, Callable[..., Any]]] = [
        (random.Random, "seed", reseed),
        (threading.Thread, "start", partial(start_thread, scheduler, host.check_error)),
        (threading.Thread, "join", partial(join_thread, scheduler)),
        (socket.socket, "__init__", lambda *_args, **_options: host.abort_as_unsupported(_NO_SOCKET)),
        (subprocess.Popen, "__init__", lambda *_args, **_options: host.abort_as_unsupported(_NO_PROCESS)),
    ]
    for owner, name, virtual in methods:
        _VIRTUAL[getattr(owner, name)] = virtual
        stack.enter_context(patch.object(owner, name, _Switch(getattr(owner, name)).as_method()))
    for name, value in {"_CRLock": None, "_allocate_lock": VirtualLock}.items():
        stack.enter_context(patch.object(threading, name, value))
    stack.enter_context(patch.object(asyncio.events, "_event_loop_policy", None))
    _suspend_running_loop(stack)
    stack.callback(random.setstate, random.getstate())
    random.seed(scheduler.world.seed)


def _suspend_running_loop(stack: ExitStack) -> None:
    """Hide the caller's event loop and task until ``stack`` closes. A notebook runs each cell in a task."""
    loop = asyncio._get_running_loop()  # noqa: SLF001 - the hooks for other loops
    if loop is not None and (task := asyncio.current_task()) is not None:
        asyncio._leave_task(loop, task)  # noqa: SLF001 - a thread has only one current task
        stack.callback(asyncio._enter_task, loop, task)  # noqa: SLF001
    stack.callback(asyncio._set_running_loop, loop)  # noqa: SLF001
    asyncio._set_running_loop(None)  # noqa: SLF001


class _Switch:
    """Calls a function's replacement for the application, and the function itself for any other caller."""

    def __init__(self, real: Callable[..., Any]) -> None:
        self.__wrapped__, self.__name__ = real, real.__name__

    def __call__(self, /, *args: Any, **options: Any) -> Any:
        real = self.__wrapped__
        return (real if Scheduler.of_caller() is None else _VIRTUAL[real])(*args, **options)

    def as_method(self) -> Callable[..., Any]:
        return lambda *args, **options: self(*args, **options)  # noqa: PLW0108 - only a function is bound


def _build_stdlib_replacements(host: Host) -> dict[Callable[..., Any], Callable[..., Any]]:
    read = host.scheduler.read_clock
    functions: dict[Callable[..., Any], Callable[..., Any]] = {
        time.monotonic: lambda: read() / SECOND,
        time.perf_counter: lambda: read() / SECOND,
        time.monotonic_ns: read,
        time.perf_counter_ns: read,
        time.time: lambda: (EPOCH_NS + read()) / SECOND,
        time.time_ns: lambda: EPOCH_NS + read(),
        time.sleep: host.scheduler.sleep,
        asyncio.new_event_loop: host.create_loop,
        sqlite3.connect: host.databases.connect,
        socket.getaddrinfo: _resolve_to_loopback,
        socket.gethostbyname: lambda _host: "127.0.0.1",
        uuid.getnode: lambda: _NODE,  # The real one runs programs that list the network interfaces.
        os._exit: sys.exit,
    }
    if hasattr(os, "fork"):
        functions[os.fork] = partial(host.abort_as_unsupported, _NO_PROCESS)
    with suppress(ImportError):
        uvloop = import_module("uvloop")
        functions[uvloop.Loop] = host.create_loop
    return functions


def _resolve_to_loopback(host: object, port: object, *_args: object, **_options: object) -> list[Any]:  # noqa: ARG001
    return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", ("127.0.0.1", port))]


def _build_signal_replacements(host: Host) -> dict[Callable[..., Any], Callable[..., Any]]:
    """Return replacements that keep the application's signals and handlers away from the simulator's process."""

    def set_handler(number: int, handler: Any) -> signal.Handlers:
        if handler in (signal.SIG_DFL, signal.default_int_handler):
            host.signal_handlers.pop(number, None)
        else:
            host.signal_handlers[number] = partial(handler, number, None) if callable(handler) else lambda: None
        return signal.SIG_DFL

    def send_signal(process: int, number: int) -> None:
        if process != os.getpid():
            host.abort_as_unsupported("sent a signal to another process; use --exec")
        if number:
            host.signal_handlers.get(number, partial(sys.exit, 128 + number))()

    return {signal.signal: set_handler, os.kill: send_signal, signal.raise_signal: partial(send_signal, os.getpid())}


def _patch_module_references(replacements: dict[int, Any]) -> None:
    """Replace objects, given by their ``id``, in every module that has defined or imported them."""
    for module in list(sys.modules.values()):
        names = getattr(module, "__dict__", {})
        for name in names.keys() & _NAMES:
            if (new := replacements.get(id(names[name]))) is not None:
                names[name] = new
