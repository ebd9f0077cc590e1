"""Describes how a built-in publisher reacts to a missing acknowledgement."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, final

from msgspec.structs import replace

from refjs.support.durations import Duration
from sim.experiments.inputs import check_count, convert_to_ms
from sim.plans.actions import Offer


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Retry:
    """The defaults describe a careful application, which retries with its message ID and leaves a silent server."""

    timeout: Duration = "2s"
    """How long an attempt waits for its acknowledgement."""
    backoff: Duration | Sequence[Duration] = "250ms"
    """The pause before each further attempt. The last value repeats."""
    attempts: int | None = None
    timeouts: bool = True
    """Whether a timeout or a transient error is retried. "No responders" always is."""
    give_up: Duration = "30s"
    """The time after its arrival from which a message is no longer sent."""
    switch_after: Duration = "2s"
    """How long the server may leave every publish unanswered before the client connects to another."""


_PINGS: Final = "5m"
"""The official clients ping every two minutes, and leave a server when the third ping is due without an answer."""
PRESETS: Final = {
    "nats.go": Retry(timeout="5s", attempts=3, timeouts=False, give_up="5s", switch_after=_PINGS),
    "nats.py": Retry(timeout="5s", attempts=1, timeouts=False, give_up="5s", switch_after=_PINGS),
    "nats.js": Retry(timeout="5s", attempts=1, timeouts=False, give_up="5s", switch_after=_PINGS),
    "nats.java": Retry(timeout="2s", attempts=1, timeouts=False, give_up="2s", switch_after=_PINGS),
}
"""What one call of ``publish`` does in each official client, with its default options."""


def set_retry(offer: Offer, given: Retry | str) -> Offer:
    """Return the action with a ``Retry`` or a preset. Raise ``ValueError`` if it is bad."""
    retry: object = PRESETS.get(given) if isinstance(given, str) else given
    if not isinstance(retry, Retry):
        raise ValueError(f"retry must be a Retry or one of {', '.join(PRESETS)}, not {given!r:.60}")  # noqa: TRY004
    if retry.attempts is not None:
        check_count("attempts", retry.attempts)
    backoff = (
        retry.backoff if isinstance(retry.backoff, Sequence) and not isinstance(retry.backoff, str) else [retry.backoff]
    )
    return replace(
        offer,
        timeout_ms=convert_to_ms("timeout", retry.timeout),
        backoff_ms=tuple(convert_to_ms("backoff", each) for each in backoff),
        attempts=retry.attempts or 0,
        retries_timeouts=retry.timeouts,
        give_up_ms=convert_to_ms("give_up", retry.give_up),
        switch_after_ms=convert_to_ms("switch_after", retry.switch_after),
    )
