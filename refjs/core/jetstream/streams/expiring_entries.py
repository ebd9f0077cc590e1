"""Builds the log entries that can store delete markers."""

from refjs.core.replica.entries import Adopt
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.stream.entries import Expire
from refjs.core.types.config import StreamConfig
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.rule_set import ORIGINAL_RULES, RULES_10, RuleSet
from refjs.core.types.units import Nanos


def make_expire_entry(config: StreamConfig, timestamp: Nanos) -> Expire:
    """Return the entry that removes the messages that have expired at ``timestamp``."""
    return Expire(timestamp, rules=_choose_delete_marker_rules(config))


def make_adopt_entry(assignment: AssignStream, timestamp: Nanos) -> Adopt:
    """Return the entry that applies the configuration in ``assignment``, which also removes expired messages."""
    rules = _choose_delete_marker_rules(decode_stream_config(assignment.config))
    return Adopt(assignment.config, assignment.revision, timestamp, rules=rules)


def _choose_delete_marker_rules(config: StreamConfig) -> RuleSet:
    return RULES_10 if config.subject_delete_marker_ttl > 0 else ORIGINAL_RULES
