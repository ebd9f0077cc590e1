"""Histories of runs. ``records`` defines the record types, and ``history`` stores and fingerprints them."""

from sim.histories import records
from sim.histories.history import BadHistoryError, History, load

__all__ = ["BadHistoryError", "History", "load", "records"]
