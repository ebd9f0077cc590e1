"""The properties that built-in scenarios do not check, each with the reason. Every other checker runs everywhere."""

from collections.abc import Mapping
from typing import Final

from sim.checkers.catalogue import PROPERTY_IDS

type Exemption = Mapping[str, str]
"""Maps each property that a scenario does not check to the reason."""

STANDALONE: Final = dict.fromkeys(
    ("C1", "C2"), "a standalone server delivers before it fsyncs, so a crash can reset a delivery count"
)
SHORT_RUN: Final = {"L1": "the run ends before the deadline for electing a leader"}
BEYOND_REPAIR: Final = {
    "P8": "messages do not expire while a corrupted stream waits for an operator",
    "R13": "a stream with one replica continues without the data that was destroyed",
}


def properties_except(*exemptions: Exemption) -> tuple[str, ...]:
    """Return the ID of every property that none of ``exemptions`` names."""
    return tuple(name for name in PROPERTY_IDS if not any(name in exemption for exemption in exemptions))
