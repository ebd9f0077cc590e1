"""Selects the server's event loop: uvloop if it is installed, and asyncio's default loop otherwise."""

import asyncio
from collections.abc import Coroutine

try:
    from uvloop import run as run_loop
except ImportError:

    def run_loop(main: Coroutine[None, None, int]) -> int:  # type: ignore[misc] # refjs needs only this signature
        """Run ``main`` on asyncio's default event loop."""
        return asyncio.run(main)


__all__ = ["run_loop"]
