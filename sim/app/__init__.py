"""Runs a user's asyncio application against a simulated cluster, in virtual time (docs/simulate-your-app.md).

``service`` is the only name that an application needs, and only if its own tasks should crash.
"""

from sim.app.services import service

__all__ = ["service"]
