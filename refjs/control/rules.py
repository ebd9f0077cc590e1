"""Fault rules, which select messages between a test server and its clients. ``Conversation`` applies their actions."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from enum import StrEnum, unique
from typing import Final, final

from refjs.control.fields import ControlError
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.subject.grammar import matches
from refjs.core.types.rng import Rng
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import Nanos
from refjs.core.wire import headers

_CHANCE_SCALE: Final = 1 << 32
_NO_RESPONDERS: Final = headers.build(b"503", [])


@unique
class Action(StrEnum):
    """What happens to a message that a rule selects."""

    DROP = "drop"
    DELAY = "delay"
    DUPLICATE = "duplicate"
    REFUSE = "refuse"
    DISCONNECT = "disconnect"
    LOSE_REPLY = "lose_reply"
    CRASH_BEFORE_WRITE = "crash_before_write"
    CRASH_AFTER_WRITE = "crash_after_write"


_FOR_DELIVERIES: Final = (Action.DROP, Action.DELAY, Action.DUPLICATE, Action.DISCONNECT)
_WITH_DURATION: Final = (Action.DELAY, Action.CRASH_BEFORE_WRITE, Action.CRASH_AFTER_WRITE)


@final
@dataclass(kw_only=True)
class Rule:
    """One rule. ``conditions`` holds the wanted values of ``on``, ``subject``, ``stream``, ``consumer``, ``client``."""

    action: Action
    conditions: dict[str, str] = field(default_factory=dict)
    nth: int | None = None
    every: int | None = None
    chance: float | None = None
    limit: int | None = None
    duration: Nanos = 0
    error: ApiError | None = None
    rng: Rng = field(default_factory=lambda: Rng(0))
    matches: int = 0
    hits: int = 0
    _nearest: tuple[tuple[int, int], str] | None = field(default=None, init=False)

    def __str__(self) -> str:
        settings = {"nth": self.nth, "every": self.every, "chance": self.chance, "limit": self.limit}
        more = {"duration": self.duration and format_duration(self.duration), "error": self.error and self.error.code}
        words = [f"{name}={value}" for name, value in (self.conditions | settings | more).items() if value]
        return " ".join([self.action, *words])

    @property
    def nearest_miss_reason(self) -> str:
        """Why the most similar message did not match, or an empty string if any message has matched."""
        if self.matches:
            return ""
        return "no message has passed since the rule was added" if self._nearest is None else self._nearest[1]

    def match_and_count(self, facts: dict[str, str]) -> bool:
        """Return whether a message meets the conditions. Count the match, or remember the nearest miss."""
        missed = [name for name, wanted in self.conditions.items() if not _field_matches(name, wanted, facts[name])]
        if not missed:
            self.matches += 1
        elif not self.matches:
            shared = sum(_common_prefix_length(self.conditions[name], facts[name]) for name in missed)
            distance = (2 * len(missed) + ("on" in missed), -shared)
            if self._nearest is None or distance < self._nearest[0]:
                reasons = [
                    f"its {'kind' if name == 'on' else name} is {facts[name] or 'none'}, not {self.conditions[name]}"
                    for name in missed
                ]
                self._nearest = distance, f"the {facts['on']} message on {facts['subject']}: {' and '.join(reasons)}"
        return not missed

    def applies_to_latest_match(self) -> bool:
        """Return whether the rule applies to its latest match."""
        if self.nth not in (None, self.matches) or self.matches % (self.every or 1) or self.hits == self.limit:
            return False
        return self.chance is None or self.rng.below(_CHANCE_SCALE) < self.chance * _CHANCE_SCALE

    def build_refusal_reply(self) -> tuple[int, bytes]:
        """Return the header size and the body of the reply to a refused message."""
        if self.error is None:
            return len(_NO_RESPONDERS), _NO_RESPONDERS
        return 0, f'{{"error":{self.error.to_json()}}}'.encode()


def _field_matches(name: str, wanted: str, actual: str) -> bool:
    return matches(wanted.encode(), actual.encode()) if name == "subject" else wanted == actual


def _common_prefix_length(one: str, other: str) -> int:
    pairs = zip(one.lower(), other.lower(), strict=False)
    return next((index for index, (a, b) in enumerate(pairs) if a != b), min(len(one), len(other)))


def match_rules(rules: dict[int, Rule], facts: dict[str, str]) -> int | None:
    """Count a message in every rule that it matches, and return the ID of the oldest rule that applies to it."""
    due = [
        identity for identity, rule in rules.items() if rule.match_and_count(facts) and rule.applies_to_latest_match()
    ]
    if not due:
        return None
    rules[due[0]].hits += 1
    return due[0]


def api_error_by_code(number: int) -> ApiError:
    """Return the JetStream error with the code ``number``, or raise ``ControlError``."""
    for row in vars(table).values():
        if isinstance(row, ApiError) and row.code == number:
            return row._replace(text=re.sub(r"\{[^}]*\}", "injected fault", row.text))
    raise ControlError(f"{number} is not a JetStream error code; use one such as 10008 (temporarily unavailable)")


def check(rule: Rule, *, has_duration: bool) -> None:
    """Raise ``ControlError`` if a rule contradicts itself or could never apply."""
    action, on = rule.action, rule.conditions["on"]
    if on in ("delivery", "reply") and action not in _FOR_DELIVERIES:
        raise ControlError(f"{action} applies to messages from clients; a {on} takes {', '.join(_FOR_DELIVERIES)}")
    if on == "publish" and "consumer" in rule.conditions:
        raise ControlError('a publish has no consumer; set "on" to ack, pull, api or delivery')
    if on == "reply" and ("stream" in rule.conditions or "consumer" in rule.conditions):
        raise ControlError("a reply has no stream or consumer; select it by client, or use lose_reply on the request")
    if action is Action.DELAY and not rule.duration:
        raise ControlError('delay needs a duration, such as "2s"')
    if has_duration and action not in _WITH_DURATION:
        raise ControlError(f"{action} takes no duration; use limit or heal to end the rule")
    if rule.error is not None and (action is not Action.REFUSE or on not in ("publish", "api")):
        raise ControlError("an error code is possible only with the action refuse, on a publish or an API request")
    if rule.nth is not None and rule.every is not None:
        raise ControlError("nth and every exclude each other; use one of them")
