"""Replaces the clocks and the randomness that an application sees, and keeps it away from real sockets and threads."""

from __future__ import annotations

import os
import random
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any, Final, NoReturn

import time_machine

from refjs.types.units import SECOND
from sim.app.loop import VirtualLoop
from sim.world.world import EPOCH_NS

_FOREIGN: Final = (
    (socket.socket, "__init__", "opened a real socket; replace other services with objects in memory"),
    (threading.Thread, "start", "started a thread; use asyncio.to_thread or run_in_executor, which are simulated"),
    (subprocess.Popen, "__init__", "started a process; replace that program with a function"),
)
_NAMES: Final = ("monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns", "sleep", "urandom", "_urandom")
"""The names under which a module may have imported a replaced function."""


@contextmanager
def isolated_environment(
    loop: VirtualLoop, seed: int, refuse: Callable[[str], NoReturn]
) -> Iterator[Callable[[], None]]:
    """Apply the replacements, and provide a function that sets the wall clock to the loop's time.

    Except for the wall clock, the replacements affect only code that ``loop`` runs. ``refuse`` receives what the
    application did wrong.
    """
    entropy, seed_of = random.Random(f"entropy {seed}"), random.Random.seed
    functions: dict[Callable[..., Any], Callable[..., Any]] = {
        time.monotonic: loop.time,
        time.perf_counter: loop.time,
        time.monotonic_ns: lambda: loop.now,
        time.perf_counter_ns: lambda: loop.now,
        time.sleep: loop.block,
        os.urandom: entropy.randbytes,
    }

    def reseed(generator: random.Random, a: Any = None, version: int = 2) -> None:  # noqa: ANN401
        seed_of(generator, entropy.getrandbits(128) if a is None else a, version)

    def switch(real: Callable[..., Any], virtual: Callable[..., Any]) -> Callable[..., Any]:
        def switched(*args: object, **options: object) -> object:
            return (virtual if loop.is_inside() else real)(*args, **options)

        return switched

    with ExitStack() as stack:

        def replace(owner: object, name: str, new: object) -> None:
            stack.callback(setattr, owner, name, getattr(owner, name))
            setattr(owner, name, new)

        originals = {id(real): switch(real, virtual) for real, virtual in functions.items()}
        _rebind_functions(originals)
        stack.callback(
            _rebind_functions, {id(new): real for real, new in zip(functions, originals.values(), strict=True)}
        )
        replace(random.Random, "seed", switch(seed_of, reseed))
        for owner, name, what in _FOREIGN:
            replace(owner, name, switch(getattr(owner, name), lambda *_args, what=what, **_options: refuse(what)))
        stack.callback(random.setstate, random.getstate())
        random.seed(seed)
        traveller = stack.enter_context(time_machine.travel(EPOCH_NS // SECOND, tick=False))
        yield lambda: traveller.move_to((EPOCH_NS + loop.now) / SECOND)


def _rebind_functions(replacements: dict[int, Callable[..., Any]]) -> None:
    """Replace functions, given by their ``id``, in every module that has defined or imported them."""
    for module in list(sys.modules.values()):
        names = getattr(module, "__dict__", {})
        for name in _NAMES:
            if name in names and (new := replacements.get(id(names[name]))) is not None:
                names[name] = new
