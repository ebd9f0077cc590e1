"""Chooses the rule set of the log entries that end a schedule (STR-SCH-010)."""

from refjs.core.engine.engine import Engine
from refjs.core.stream.entries import Publish
from refjs.core.stream.schedules import cancelled_schedule_subject
from refjs.core.types.rule_set import ORIGINAL_RULES, RULES_10, RuleSet


def raise_rules_if_ends_schedule(engine: Engine, message: Publish) -> None:
    """Give a later rule set to a message that is about to be proposed, if its headers end a schedule."""
    if message.header_size and cancelled_schedule_subject(message.body[: message.header_size]):
        message.rules = choose_schedule_ending_rules(engine)


def choose_schedule_ending_rules(engine: Engine) -> RuleSet:
    """Return the rule set of an entry that ends a schedule."""
    return RULES_10 if engine.profile.schedules else ORIGINAL_RULES
