"""Defines ``Draft``, which holds an unfinished random trace, its enabled features and the state that it has reached."""

import json
from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum, unique
from random import Random
from typing import Final, final

from msgspec.structs import replace

from refjs.conform.generator.rehearsal import Rehearsal
from refjs.conform.language.matching import Json
from refjs.conform.traces.api_levels import is_trace_applicable
from refjs.conform.traces.builder import Object, TraceBuilder
from refjs.conform.traces.run import PREFIX
from refjs.conform.traces.trace import MARK, Restart, Step, Trace
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.types.release_behaviour import ReleaseBehaviour

_PACE: Final = 12
_TIMED_PACE: Final = 15
_RESTART_PACE: Final = 30
"""Traces with restarts are not slowed down at first, so their steps are further apart."""
_SETTLE: Final = 60
_BEFORE_TIMER: Final = 25
_AFTER_TIMER: Final = 45
_AFTER_EXPIRY: Final = 130
"""How many ms a step keeps away from a timer, whose order on a real server would otherwise be a matter of chance."""
_TIMERS_AVOIDED: Final = 6
_ATTEMPTS: Final = 4
_KEEPS_REFUSED: Final = 0.2
"""The probability that a refused request stays in the trace, instead of being drawn again."""


@unique
class Option(StrEnum):
    """The independent options of a trace."""

    JETSTREAM = "jetstream"
    CONSUMERS = "consumers"
    COPIES = "mirrors and sources"
    CORE = "core protocol"
    HEADERS = "headers"
    FILE = "file storage"
    COMPRESSION = "compression"
    LARGE = "large messages"
    LONG = "long trace"
    CLIENTS = "concurrent clients"
    BACKUP = "backup and restore"
    BOUNDARIES = "boundary values"
    TIME = "time"
    RESTARTS = "restarts"
    SECOND_RESTART = "second restart"
    KILL = "kill"
    SECOND_KILL = "second kill"
    ACCOUNTS = "accounts"
    IMPORTS = "imports"
    PERMISSIONS = "permissions"


_ODDS: Final = {
    Option.JETSTREAM: 0.92,
    Option.CONSUMERS: 0.6,
    Option.COPIES: 0.2,
    Option.CORE: 0.12,
    Option.HEADERS: 0.9,
    Option.COMPRESSION: 0.2,
    Option.LARGE: 0.08,
    Option.LONG: 0.03,
    Option.CLIENTS: 0.15,
    Option.BACKUP: 0.08,
    Option.BOUNDARIES: 0.3,
    Option.TIME: 0.35,
    Option.RESTARTS: 0.2,
    Option.SECOND_RESTART: 0.3,
    Option.ACCOUNTS: 0.1,
}
"""The probability of each option that is not enabled in every second trace."""
_OPTIONS_OF_THEMES: Final = {"consumers": Option.CONSUMERS, "copies": Option.COPIES, "backups": Option.BACKUP}
_FAVOURED: Final = 0.65
"""The probability that a trace enables a feature of its theme."""


@final
class Draft(TraceBuilder):
    """The random trace with the given seed and number. ``fixed`` decides some features instead of chance."""

    def __init__(
        self,
        seed: int,
        number: int,
        profile: ReleaseBehaviour,
        fixed: Mapping[str, bool],
        theme: frozenset[str] = frozenset(),
    ) -> None:
        self.theme = theme
        self.chance = Random(f"{seed}/{number}")  # noqa: S311 - not a secret
        self.profile = profile
        self._features: dict[str, bool] = {each: self.happens(_ODDS.get(each, 0.5)) for each in Option}
        self._features.update({option: True for word, option in _OPTIONS_OF_THEMES.items() if word in theme})
        if fixed.get(Option.ACCOUNTS, self._features[Option.ACCOUNTS]):  # Much of a set-up is about the core protocol.
            self._features[Option.JETSTREAM] = self.happens(0.65)
        self._features.update(fixed)
        self._fixed = fixed
        self._oddness = self.pick(1, 1, 2, 4)
        self.density = self.pick(0.7, 1, 1, 1.5, 2.2)
        """The factor for the odds of each field, header and operation. Some bugs need many, and others few."""
        self._may_retract = False
        """Whether the latest step may still be removed, so that the server's clock must not advance yet."""
        self.is_timed = self.has_feature(Option.TIME)
        restarts = self.has_feature(Option.RESTARTS) or self.has_feature(Option.ACCOUNTS)
        super().__init__(_RESTART_PACE if restarts else _TIMED_PACE if self.is_timed else _PACE, _SETTLE)
        self.rehearsal = Rehearsal(profile, has_disk=restarts)
        self.is_clustered = False
        self.client = ""
        """The client that performs the next steps."""
        self.stream_name = "%S"
        """The stream that the current operation is about. It may not exist."""
        self.configs: dict[tuple[str, str], Object] = {}
        """The accepted configuration of each stream and each ``<stream>.<consumer>``, keyed by account and name."""
        self.settings: list[str] = []
        """The flags of a stream, and the priority policy, that the enabled operations need."""
        self.notes: dict[str, list[Json]] = {}
        """What the operations remember for later ones, such as the open subscriptions."""

    # -- chance -------------------------------------------------------------------------------------------------

    def has_feature(self, feature: str, probability: float = 0.5) -> bool:
        """Return whether the trace enables ``feature``. The first call decides that for the whole trace."""
        if feature not in self._features:
            is_favoured = not self.theme.isdisjoint(feature.split())
            self._features[feature] = self.happens(max(probability, _FAVOURED) if is_favoured else probability)
        return self._features[feature]

    def is_feature_forbidden(self, feature: str) -> bool:
        """Return whether the caller has ruled out ``feature``, which the trace then does not use even by exception."""
        return not self._fixed.get(feature, True)

    def enabled_options(self) -> frozenset[Option]:
        """Return the enabled options."""
        return frozenset(each for each in Option if self._features[each])

    def happens(self, probability: float) -> bool:
        """Return True with the given probability."""
        return self.chance.random() < probability

    def pick[T](self, *choices: T) -> T:
        """Return one of the arguments."""
        return self.chance.choice(choices)

    def should_use_boundary(self, probability: float = 0.06) -> bool:
        """Return whether the next value should lie on or just outside a boundary."""
        return self.has_feature(Option.BOUNDARIES) and self.happens(probability * self._oddness)

    # -- state --------------------------------------------------------------------------------------------------

    def existing_streams(self) -> Mapping[str, StreamHost]:
        """Return the existing streams of the current account."""
        return self.rehearsal.get_account_streams(self.account)

    @property
    def stream(self) -> StreamHost | None:
        """The stream that the current operation is about, if it exists."""
        return self.existing_streams().get(self.stream_name)

    @property
    def config(self) -> Object:
        """The configuration that the trace gave the current stream."""
        return self.configs.get((self.account, self.stream_name), {})

    def notes_of_kind(self, kind: str) -> list[Json]:
        """Return the list of notes of one kind for the current account."""
        return self.notes.setdefault(f"{self.account} {kind}", [])

    def reply(self, lane: str) -> Object:
        """Return the JSON object with which refjs first answered a request, or an empty object."""
        heard = self.rehearsal.player.recording.lanes.get(lane)
        text = heard[0].message.payload.decode(errors="replace") if heard else ""
        return json.loads(text.replace(PREFIX, MARK)) if text.startswith('{"type"') else {}

    # -- steps --------------------------------------------------------------------------------------------------

    def add(self, step: Step) -> None:
        """Append and play ``step``, unless it uses a feature that the release lacks."""
        if not is_trace_applicable(Trace(steps=[step], end=0), self.profile):
            return
        client = "" if isinstance(step, Restart) else step.client or self.client
        super().add(replace(step, client=client) if client else step)
        self.rehearsal.play_step(self.steps[-1])
        if not self._may_retract:
            self._postpone_step_near_timer()

    def wait(self, ms: int) -> None:
        super().wait(ms)
        self._postpone_step_near_timer()

    def _postpone_step_near_timer(self) -> None:
        """Bring the server up to the time of the next step, and postpone that step if a timer is close to it."""
        for _ in range(_TIMERS_AVOIDED if self.is_timed else 0):
            due = self.rehearsal.next_deadline()
            if due is None or due > self.now + _BEFORE_TIMER:
                break
            expires = any(host.replica.stream.next_deadline() for host in self.existing_streams().values())
            self.rehearsal.wait_until(due)
            self.now = max(self.now, due + (_AFTER_EXPIRY if expires else _AFTER_TIMER))
        self.rehearsal.wait_until(self.now - 1)

    def retry_until_accepted(self, send: Callable[[], str]) -> str:
        """Call ``send`` until refjs accepts the one API request that it makes, and return that request's lane.

        Most refused requests are removed from the trace. The result is empty if no request was accepted.
        """
        accepted, self._may_retract = "", True
        for _ in range(_ATTEMPTS):
            count, now = len(self.steps), self.now
            lane = send()
            if len(self.steps) == count:
                continue
            accepted = "" if "error" in self.reply(lane) else lane
            if accepted or self.happens(_KEEPS_REFUSED):
                break
            self.steps.pop()
            self.rehearsal.remove_last_step()
            self.now = now
        self._may_retract = False
        self._postpone_step_near_timer()
        return accepted


def notes_as_strings(notes: Sequence[Json]) -> list[str]:
    """Return notes that are names as strings."""
    return [str(each) for each in notes]
