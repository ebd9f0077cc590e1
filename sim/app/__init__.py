"""Runs a user's asyncio application against a simulated cluster, in virtual time.

``service`` is the only name that an application needs, and only if its own tasks should crash.

See docs/test-an-application/simulate-your-app.md.
"""

from sim.app.services import service

__all__ = ["service"]
