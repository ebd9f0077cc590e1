"""The former location of ``said``."""

from refjs.conform.traces.normalize import said

__all__ = ["said"]
