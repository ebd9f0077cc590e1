"""Fault rules, which select frames between a client and its server. A ``Link`` applies their actions."""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass
from itertools import count
from typing import Any, Final, final

from refjs.control.actions import CLIENT_MESSAGES, CRASHES, EFFECTS, FRAME_KINDS, SERVER_FRAMES, Action
from refjs.control.fields import ControlError, Field, Json, parse_fields, unknown_name_error
from refjs.control.frames import Frame
from refjs.control.operations import OPERATIONS
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.subject.grammar import matches
from refjs.core.types.rng import Rng
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import SECOND, Nanos

_RULES_MAX: Final = 1000
_CHANCE_SCALE: Final = 1 << 32
_FOR_CLIENT_MESSAGES: Final = (Action.COPY_FIRST, Action.REFUSE, Action.LOSE_REPLY, *CRASHES)
_NEED_DURATION: Final = (Action.DELAY, Action.PAUSE, Action.PAUSE_LEADER)
_WITH_DURATION: Final = (*_NEED_DURATION, Action.DISCONNECT, Action.LAME_DUCK, *CRASHES)
_WITH_API_ERRORS: Final = CLIENT_MESSAGES.keys() - {"ack", "pull", "flow_reply"}


@final
@dataclass(frozen=True)
class Rule:
    """The description of a fault. The operation ``fault`` explains the fields, and an empty one is not set."""

    action: Action
    on: str = "publish"
    subject: str = ""
    stream: str = ""
    consumer: str = ""
    client: str = ""
    nth: int = 0
    every: int = 0
    chance: float = 0
    seed: int = 0
    skip: int = 0
    limit: int = 0
    lasting: Nanos = 0
    duration: Nanos = 0
    error: int = 0
    text: str = ""

    def __str__(self) -> str:
        return " ".join(f"{name}={value}" for name, value in self.as_fields().items()).removeprefix("action=")

    def as_fields(self) -> Json:
        """Return the fields from which ``parse_rule`` builds this rule."""
        durations = {"lasting": self.lasting, "duration": self.duration}
        texts = {name: format_duration(value) for name, value in durations.items() if value}
        return {name: value for name, value in asdict(self).items() if value} | texts | {"action": self.action.value}

    def describe_effect(self) -> str:
        """Return a clause such as ``the publish is refused (error 10023)``."""
        details = [self.text, self.error and f"error {self.error}", self.duration and f"{self.duration / SECOND:g} s"]
        shown = ", ".join(str(each) for each in details if each)
        if not shown and self.action is Action.REFUSE:
            shown = "no responders"
        return EFFECTS[self.action].format(frame=FRAME_KINDS[self.on]) + (f" ({shown})" if shown else "")


def parse_rule(request: Mapping[str, Any], fields: Sequence[Field] = OPERATIONS["fault"].fields) -> Rule:
    """Return the rule in a request, a plan or a table. Raise ``ControlError`` if it is invalid or could never apply."""
    return build_rule(parse_fields("fault", fields, request))


def build_rule(values: Mapping[str, Any]) -> Rule:
    """Do the same as ``parse_rule`` with fields that have been parsed."""
    rule = Rule(Action(values["action"]), **{name: each for name, each in values.items() if each and name != "action"})
    _check_frame_kind(rule)
    _check_settings(rule)
    return rule


def _check_frame_kind(rule: Rule) -> None:
    action, on = rule.action, rule.on
    if action in _FOR_CLIENT_MESSAGES and on not in CLIENT_MESSAGES:
        raise ControlError(f'{action} applies to messages from clients; set "on" to publish, ack, pull or api')
    if action in (Action.SPLIT, Action.CUT) and on not in SERVER_FRAMES:
        raise ControlError(f'{action} applies to frames from the server; set "on" to delivery, reply or incoming')
    if on in ("publish", "publish_request") and rule.consumer:
        raise ControlError('a publish has no consumer; set "on" to ack, pull, api or delivery')
    if on in ("info", "connect", "subscribe") and (rule.subject or rule.stream or rule.consumer):
        raise ControlError(f"a rule on {on} can select only by client")
    if on == "reply" and (rule.stream or rule.consumer):
        raise ControlError("a reply has no stream or consumer; select it by client, or use lose_reply on the request")


def _check_settings(rule: Rule) -> None:
    action = rule.action
    if action in _NEED_DURATION and not rule.duration:
        raise ControlError(f'{action} needs a duration, such as "2s"')
    if rule.duration and action not in _WITH_DURATION:
        raise ControlError(f"{action} takes no duration; use limit, lasting or heal to end the rule")
    if rule.error:
        api_error_by_code(rule.error)
        if action is not Action.REFUSE or rule.on not in _WITH_API_ERRORS:
            raise ControlError("an error code is possible only with the action refuse, on a publish or an API request")
    pattern = {Action.REFUSE: "[0-9]{3}( [ -~]+)?", Action.DISCONNECT: "[ -~]+"}.get(action, "")
    if rule.text and not re.fullmatch(pattern, rule.text):
        raise ControlError('text must be a status for refuse, such as "409 Server Shutdown", or a line for disconnect')
    if rule.nth and (rule.every or rule.skip):
        raise ControlError(f"nth and {'every' if rule.every else 'skip'} exclude each other; use one of them")


def api_error_by_code(number: int) -> ApiError:
    """Return the JetStream error with the code ``number``, or raise ``ControlError``."""
    for row in vars(table).values():
        if isinstance(row, ApiError) and row.code == number:
            return row._replace(text=re.sub(r"\{[^}]*\}", "injected fault", row.text))
    raise ControlError(f"{number} is not a JetStream error code; use one such as 10008 (temporarily unavailable)")


@final
class ActiveRule:
    """A rule that is in force, and what it has seen."""

    def __init__(self, rule: Rule) -> None:
        self.rule = rule
        self.matches = 0
        self.hits = 0
        self._first_hit: Nanos = 0
        self._rng = Rng(rule.seed)
        self._nearest: tuple[tuple[int, int], str] | None = None
        wanted = {"subject": rule.subject, "stream": rule.stream, "consumer": rule.consumer, "client": rule.client}
        self._conditions = {"kind": rule.on} | {name: value for name, value in wanted.items() if value}

    @property
    def nearest_miss_reason(self) -> str:
        """Why the most similar message did not match, or an empty string if any frame has matched."""
        if self.matches:
            return ""
        return "no message has passed since the rule was added" if self._nearest is None else self._nearest[1]

    def match_and_count(self, frame: Frame, client: str) -> bool:
        """Return whether a frame meets the conditions. Count the match, or remember the nearest miss."""
        seen, conditions = frame.seen, self._conditions
        kind = self.rule.on if self.rule.on in frame.kinds else next(iter(frame.kinds), "")
        facts = {"kind": kind, "subject": seen.subject.decode(errors="replace"), "client": client}
        facts |= {"stream": seen.stream, "consumer": seen.consumer}
        missed = [name for name, wanted in conditions.items() if not _field_matches(name, wanted, facts[name])]
        if not missed:
            self.matches += 1
        elif not self.matches and frame.message is not None:
            shared = sum(_common_prefix_length(conditions[name], facts[name]) for name in missed)
            distance = (2 * len(missed) + ("kind" in missed), -shared)
            if self._nearest is None or distance < self._nearest[0]:
                reasons = [f"its {name} is {facts[name] or 'none'}, not {conditions[name]}" for name in missed]
                self._nearest = distance, f"the {seen.kind} message on {facts['subject']}: {' and '.join(reasons)}"
        return not missed

    def applies_to_latest_match(self, now: Nanos) -> bool:
        """Return whether the rule applies to its latest match."""
        rule, number = self.rule, self.matches - self.rule.skip
        if number < 1 or rule.nth not in (0, number) or number % (rule.every or 1) or 0 < rule.limit <= self.hits:
            return False
        if self.hits and 0 < rule.lasting <= now - self._first_hit:
            return False
        return not rule.chance or self._rng.below(_CHANCE_SCALE) < rule.chance * _CHANCE_SCALE

    def count_hit(self, now: Nanos) -> None:
        """Record that the rule has been applied."""
        self._first_hit = self._first_hit if self.hits else now
        self.hits += 1


def _field_matches(name: str, wanted: str, actual: str) -> bool:
    return matches(wanted.encode(), actual.encode()) if name == "subject" and actual else wanted == actual


def _common_prefix_length(one: str, other: str) -> int:
    pairs = zip(one.lower(), other.lower(), strict=False)
    return next((index for index, (a, b) in enumerate(pairs) if a != b), min(len(one), len(other)))


@final
class Rules(dict[int, ActiveRule]):
    """The rules of a test server or a proxy, by ID. The outages of a test server take their IDs from ``ids`` too."""

    def __init__(self) -> None:
        self.ids = count(1)

    def add(self, rule: Rule) -> Json:
        """Put a rule in force, and return the reply to ``fault``."""
        if len(self) >= _RULES_MAX:
            raise ControlError(f"at most {_RULES_MAX} rules can be in force; remove some with heal", 429)
        identity = next(self.ids)
        self[identity] = ActiveRule(rule)
        return {"id": identity, "text": [f"Fault {identity}: {rule}"]}

    def match(self, frame: Frame, client: str, now: Nanos) -> int | None:
        """Count a frame in every rule that it matches, and return the ID of the oldest rule that applies to it."""
        due = [
            key
            for key, each in self.items()
            if each.match_and_count(frame, client) and each.applies_to_latest_match(now)
        ]
        if not due:
            return None
        self[due[0]].count_hit(now)
        return due[0]

    def list_faults(self, outages: Mapping[int, object]) -> Json:
        """Return the reply to ``faults``."""
        rows: list[Json] = []
        text: list[str] = []
        for key, each in self.items():
            rule, miss = str(each.rule), each.nearest_miss_reason
            rows.append({"id": key, "fault": rule, "matches": each.matches, "hits": each.hits, "nearest_miss": miss})
            seen = f"never matched; nearest miss: {miss}" if miss else f"hits: {each.hits} of {each.matches} matches"
            text.append(f"Fault {key}: {rule}; {seen}")
        for key, outage in outages.items():
            rows.append({"id": key, "fault": str(outage), "matches": 0, "hits": 1, "nearest_miss": ""})
            text.append(f"Fault {key}: {outage}")
        return {"faults": rows, "text": text or ["No fault is in force."]}

    def heal(self, identity: int | None, outages: Mapping[int, Callable[[], None]]) -> Json:
        """End one fault or all, and return the reply to ``heal``. ``outages`` has the function that ends each."""
        known = [*self, *outages]
        if identity is not None and identity not in known:
            raise unknown_name_error("fault", str(identity), map(str, known))
        ended = known if identity is None else [identity]
        for each in ended:
            if self.pop(each, None) is None:
                outages[each]()
        return {"text": [f"Ended {len(ended)} {'fault' if len(ended) == 1 else 'faults'}."]}
