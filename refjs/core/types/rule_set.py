"""The rule sets, which tell a replica by which rules to apply a log entry.

A log is replayed by later versions, and a cluster can mix versions, so a corrected rule must not change the outcome of
an existing entry. An entry therefore has a rule set, ``rules``, which includes all rules of the earlier ones. A rule
set has the number of the store format that introduced it, so a release adds at most one.

Each kind of entry has one encoding for each rule set that changes its outcome. A leader gives an entry a later rule set
only if a newer rule can concern it. See docs/internals/contributing.md.
"""

from typing import Final

from refjs.core.types.capability import Capabilities, Capability

type RuleSet = int

ORIGINAL_RULES: Final = 5
"""The rule set of the entries that 0.3.0 can read."""
RULES_6: Final = 6
"""A secure delete keeps only a hash of the message's ID (STR-MDEL-001)."""
RULES_7: Final = 7
"""An atomic batch can roll up a full subject (STR-LIM-007)."""
RULES_8: Final = 8
"""A mirror adds the ID of a copied message to its duplicate window (STR-MIR-007)."""
RULES_9: Final = 9
"""Delete markers follow STR-SDM-003 and STR-SDM-006.

Before this rule set, TTLs apply before ``max_age``, and an empty ``Nats-Marker-Reason`` identifies a marker.
"""
RULES_10: Final = 10
"""A delete marker clears the last message ID (STR-EXP-006). Copied and skipped messages end schedules (STR-SCH-010)."""
RULES_11: Final = 11
"""A delivery that no ack wait would repeat awaits a confirmation (CON-DLV-011).

An ack under the policy ``all`` keeps the ack floor below every unacknowledged delivery (CON-ACK-004).
A copied message has its origin's time, and a mirror remembers the sequences that it skips. Both serve to recognise a
reused sequence (STR-SRC-015).
A counter remembers the loss of its latest total (STR-CTR-006).
"""
RULES_12: Final = 12
"""A publish names the release by whose rules it applies (``stream.dialects``).

Each delete marker is later than the message before it (STR-SEQ-005).
A restored stream remembers when it copied the last message of each source (STR-SRC-008).
This rule set also permits the route frames of 0.7.0.
"""

REQUIRED_RULES: Final = RULES_10
"""The rule set that every server of a cluster can follow. An entry above it needs ``ClusterView.rules``."""
LATEST_RULES: Final = RULES_12
_RULE_SET_CAPABILITIES: Final[dict[RuleSet, Capability]] = {
    RULES_11: Capability.STORE_FORMAT_11,
    RULES_12: Capability.STORE_FORMAT_12,
}


def can_follow_rules(capabilities: Capabilities, rules: RuleSet) -> bool:
    """Return whether a server that has announced ``capabilities`` can apply the entries of the rule set ``rules``."""
    return rules <= REQUIRED_RULES or _RULE_SET_CAPABILITIES[rules] in capabilities


def kind_for_rules(kinds: dict[int, RuleSet], rules: RuleSet) -> int:
    """Return the type tag that encodes an entry of the rule set ``rules``. ``kinds`` holds the rule set of each tag."""
    return max([kind for kind, since in kinds.items() if since <= rules])
