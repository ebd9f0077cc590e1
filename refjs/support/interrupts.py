"""Keeps Ctrl-C from being lost in a finalizer, such as a ``__del__`` method.

Python discards any exception that a finalizer raises. A search reacts only to its first signal, so it would not stop.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NoReturn


@contextmanager
def forward_interrupts_from_finalizers() -> Iterator[None]:
    """If ``KeyboardInterrupt`` is raised in a finalizer, raise it again as soon as the finalizer has returned."""
    report = sys.unraisablehook

    def forward_interrupt(unraisable: sys.UnraisableHookArgs) -> None:
        interrupt = unraisable.exc_value
        if not isinstance(interrupt, KeyboardInterrupt):
            report(unraisable)
            return

        def raise_interrupt(*_: object) -> NoReturn:
            raise interrupt

        # Sending the signal again would not work, because Python also discards exceptions from this hook.
        # Instead, a trace function raises the exception at the next instruction. Python then turns tracing off.
        frame = sys._getframe(1)  # noqa: SLF001
        sys.settrace(lambda *_: None)
        frame.f_trace, frame.f_trace_opcodes = raise_interrupt, True

    sys.unraisablehook = forward_interrupt
    try:
        yield
    finally:
        sys.unraisablehook = report
