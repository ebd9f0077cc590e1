"""The theorems about streams and consumers. Importing them does not need ``z3-solver``."""

from typing import Final

from refjs.models.proofs.theorem import Theorem
from refjs.models.proofs.theorems import acks, limits, publishing, replay, reports, retention

THEOREMS: Final = tuple(
    each
    for module in (publishing, limits, retention, replay, acks, reports)
    for each in vars(module).values()
    if isinstance(each, Theorem)
)
