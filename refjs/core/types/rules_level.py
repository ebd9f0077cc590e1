"""The rules levels, which tell a replica by which rules to apply a log entry.

A log is replayed by later versions, and a cluster can mix versions, so a corrected rule must not change the outcome of
an existing entry. An entry therefore has a ``rules`` level, which includes all rules of the lower levels. A level has
the number of the store format that introduced it, so a release adds at most one.

Each kind of entry has one encoding for each level that changes its outcome. A leader raises the level of an entry only
if a newer rule can concern it. See docs/internals/contributing.md.
"""

from __future__ import annotations

from typing import Final, TypeAlias

from refjs.core.types.capability import Capability

RulesLevel: TypeAlias = int

ORIGINAL_RULES: Final = 5
"""The level of the entries that 0.3.0 can read."""
RULES_6: Final = 6
"""A secure delete keeps only a hash of the message's ID (STR-MDEL-001)."""
RULES_7: Final = 7
"""An atomic batch can roll up a full subject (STR-LIM-007)."""
RULES_8: Final = 8
"""A mirror adds the ID of a copied message to its duplicate window (STR-MIR-007)."""
RULES_9: Final = 9
"""Delete markers follow STR-SDM-003 and STR-SDM-006.

Below this level, TTLs apply before ``max_age``, and an empty ``Nats-Marker-Reason`` identifies a marker.
"""
RULES_10: Final = 10
"""A delete marker clears the last message ID (STR-EXP-006). Copied and skipped messages end schedules (STR-SCH-010)."""

LEVEL_CAPABILITIES: Final[dict[RulesLevel, Capability]] = {
    RULES_6: Capability.CONCEALED_IDS,
    RULES_7: Capability.STORE_FORMAT_7,
    RULES_8: Capability.STORE_FORMAT_8,
    RULES_9: Capability.STORE_FORMAT_9,
    RULES_10: Capability.STORE_FORMAT_10,
}
"""The capability with which a server announces that it can apply each level."""


def kind_for_rules(kinds: dict[int, RulesLevel], rules: RulesLevel) -> int:
    """Return the type tag that encodes an entry of the level ``rules``. ``kinds`` holds the level of each tag."""
    return max([kind for kind, level in kinds.items() if level <= rules])
