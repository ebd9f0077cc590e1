"""The former location of the trace builder."""

from refjs.conform.traces.builder import Case
from refjs.conform.traces.builder import TraceBuilder as Script

__all__ = ["Case", "Script"]
