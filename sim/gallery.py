"""The Python API of ``refjs sim gallery``, which reproduces published nats-server bugs."""

from sim.scenarios.findings import FINDINGS
from sim.scenarios.gallery import play, show

__all__ = ["FINDINGS", "play", "show"]
