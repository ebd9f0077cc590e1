"""The judge of what servers keep for nothing: P16."""

from __future__ import annotations

from typing import Final

from sim.checkers.evidence import Evidence
from sim.checkers.verdict import Kind, Verdict, conclude
from sim.histories.records import Stocked

P16: Final = "a server gives back the disk and the memory that it needs no more"


def space_given_back(evidence: Evidence) -> Verdict:
    """P16: at the end no server has much more than its streams need, and nothing of those that are gone."""
    stocks = list(evidence.of(Stocked))
    findings = [f"{stock.server} keeps {what}" for stock in stocks for what in stock.needless]
    return conclude("P16", P16, findings, examined=len(stocks), kind=Kind.LIVENESS)
