"""The operations that move and stop the test clock."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from itertools import islice
from typing import TYPE_CHECKING, Final, final

from refjs.control.clock import LATEST, check_time_in_range
from refjs.control.core_state import DataTimer
from refjs.control.fields import ControlError, Json, Moment, format_value_for_error
from refjs.control.reactions import Silence
from refjs.core.types.time_text import format_duration, format_time
from refjs.core.types.units import SECOND, Nanos

if TYPE_CHECKING:
    from refjs.control.sandbox import Sandbox

_LISTED_MAX: Final = 100
_TIMED_OUT: Final = 409
"""Not 408, which a browser answers by sending the request again, although the clock has already moved."""
_MEANINGS: Final = {
    "redelivery": "an ack wait or a nak delay ends",
    "inactivity": "the inactive threshold ends",
    "pause": "the pause ends",
    "replay": "the next message is replayed",
    "rate_limit": "the rate limit allows the next message",
    "pin": "the pinned client times out",
    "expiry": "messages expire",
    "schedule": "a schedule fires",
    "batch": "a batch times out",
    "fault": "a delay or a fault ends",
}


@final
class _Advance:
    """One movement of the clock, from timer to timer. The caller must hold the clock."""

    def __init__(self, sandbox: Sandbox, wait: Nanos | None, timeout: Nanos) -> None:
        self._sandbox = sandbox
        self._wait = wait
        self._timeout = timeout
        self._give_up = time.monotonic() + timeout / SECOND
        self._settled = -1
        """The number of messages that had passed when the clients were last quiet."""
        self.start = sandbox.refresh_current_time(exactly=True)
        self.fired: dict[DataTimer, tuple[Nanos, int]] = {}
        """The first firing and the number of firings of each timer. The key's own time is 0."""
        self._silent: Counter[Silence] = Counter()
        self._busy_steps = 0
        sandbox.reactions.awaited.begin_advance((wait or 0) / SECOND)

    async def advance_to_next_timer(self, end: Nanos, *, to_end: bool) -> bool:
        """Let clients react, and move to the next timer. Return False if there is none until ``end``."""
        sandbox = self._sandbox
        await self.wait_for_clients(end)
        timers = [each for each in sandbox.list_data_and_fault_timers() if sandbox.now < each.at <= end]
        if not timers and (not to_end or sandbox.now >= end):
            return False
        if time.monotonic() >= self._give_up:
            raise ControlError(self._describe_timeout(), _TIMED_OUT)
        of_cluster = sandbox.next_cluster_timer_time()
        moment = min([each.at for each in timers] + [end] + ([] if of_cluster is None else [of_cluster]))
        due = [(each, self._get_state_affected_by_timer(each)) for each in timers if each.at == moment]
        sandbox.jump_clock_and_fire_timers(moment)
        for timer, before in due:
            if before is None or before != self._get_state_affected_by_timer(timer):
                first, count = self.fired.get(timer._replace(at=0), (moment, 0))
                self.fired[timer._replace(at=0)] = first, count + 1
        return True

    async def wait_for_clients(self, end: Nanos) -> None:
        """Wait for the clients, unless no message has passed since they were last quiet."""
        sandbox = self._sandbox
        await asyncio.sleep(0)  # Other test servers share the event loop.
        sandbox.raise_if_stopped()
        if self._wait is None:
            return
        reactions = sandbox.reactions
        is_awaited = reactions.has_awaited_clients(end) or reactions.has_lost_pulls()
        if self._settled != reactions.messages or sandbox.has_pending_work or is_awaited:
            self._busy_steps += not await sandbox.reactions.wait_until_quiet(
                self._wait, end, self._silent, self._give_up
            )
            self._settled = sandbox.reactions.messages
        if holds := sandbox.reactions.awaited.holds:
            names = ", ".join(
                f"{format_value_for_error(name)} (hold {identity})" for identity, name in islice(holds.items(), 3)
            )
            limit = format_duration(self._timeout)
            raise ControlError(
                f"the clock is still held by {names} after {limit}; release it or raise the timeout", _TIMED_OUT
            )

    def _get_state_affected_by_timer(self, timer: DataTimer) -> object:
        """Return the state that a timer changes if it has an effect, or None if the timer always has an effect."""
        if timer.kind not in ("expiry", "inactivity"):
            return None
        for host in self._sandbox.leader_stream_hosts():
            if (host.account.name, host.name) == (timer.account, timer.stream):
                store = host.replica.stream.store
                return timer.consumer in host.consumers if timer.consumer else (len(store), store.last_seq)
        return ()

    def _describe_timeout(self) -> str:
        moved = format_duration(self._sandbox.now - self.start)
        busiest = max(self.fired, key=lambda timer: self.fired[timer][1], default=None)
        cause = "clients kept sending messages" if self._busy_steps else "the server waited for clients"
        if self._sandbox.reactions.awaited.has_pending_reconnects():
            cause = "the server waited for a client to reconnect"
        elif busiest is not None and self.fired[busiest][1] > self._busy_steps:
            cause = _describe_timer(busiest, self.fired[busiest][1])
        limit = format_duration(self._timeout)
        return f"the clock moved only {moved} in {limit} of real time ({cause}); advance less or raise the timeout"

    def reply(self) -> Json:
        """Return the reply, which lists the fired timers and the silent clients."""
        moved = format_duration(self._sandbox.now - self.start)
        text = [f"Advanced {moved} to {format_time(self._sandbox.now)}."]
        for timer, (first, count) in self.fired.items():
            text.append(f"  +{format_duration(first - self.start)}: {_describe_timer(timer, count)}")
        for each, count in self._silent.items():
            missed = f"{count} {'delivery' if count == 1 else 'deliveries'} of {each.stream} > {each.consumer}"
            what = {"ping": "react to a ping", "delivery": f"react to {missed}"}.get(each.missed, each.missed)
            text.append(f"  Client {each.client} did not {what}.")
        if self._busy_steps:
            text.append("  Clients kept sending messages, so the clock may have overtaken some of their reactions.")
        return {
            "advanced": moved,
            "quiet": not self._busy_steps,
            "fired": [_timer_to_json(timer._replace(at=at)) | {"count": n} for timer, (at, n) in self.fired.items()],
            "silent": [each._asdict() | {"count": count} for each, count in self._silent.items()],
            "text": text,
        }


def _describe_timer(timer: DataTimer, count: int = 1) -> str:
    owner = " > ".join(filter(None, (timer.stream, timer.consumer)))
    return _MEANINGS[timer.kind] + (f" on {owner}" if owner else "") + (f", {count} times" if count > 1 else "")


def _timer_to_json(timer: DataTimer) -> Json:
    return {"kind": timer.kind, "stream": timer.stream, "consumer": timer.consumer, "at": format_time(timer.at)}


async def advance(
    sandbox: Sandbox,
    *,
    duration: Nanos | None,
    to: Moment | None,
    wait: Nanos | None,
    timeout: Nanos,  # noqa: ASYNC109 - a request field
) -> Json:
    """Handle the operation ``advance``. If ``wait`` is None, the clients are neither pinged nor awaited."""
    if (duration is None) == (to is None):
        raise ControlError('advance needs either a duration, such as "30s", or a time in the field "to"')
    async with sandbox.lock:
        with sandbox.clock.pause_temporarily():
            run = _Advance(sandbox, wait, timeout)
            end = run.start + (duration or 0) if to is None else to.to_absolute_time(run.start)
            if end < run.start:
                now = format_time(run.start)
                raise ControlError(f"the clock is at {now} and cannot go back; restore a snapshot or reset the server")
            check_time_in_range(end)
            sandbox.enable_cluster_recovery_timers()
            while await run.advance_to_next_timer(end, to_end=True):
                pass
            return run.reply()


async def advance_to_next(sandbox: Sandbox, *, within: Nanos, wait: Nanos, timeout: Nanos) -> Json:  # noqa: ASYNC109 - a request field
    """Handle the operation ``next``."""
    async with sandbox.lock:
        with sandbox.clock.pause_temporarily():
            run = _Advance(sandbox, wait, timeout)
            end = min(run.start + within, LATEST)
            while not run.fired and await run.advance_to_next_timer(end, to_end=False):
                pass
            await run.wait_for_clients(sandbox.now)
            reply = run.reply()
            if not run.fired:
                reply["text"].append(f"No event is due within {format_duration(within)}.")
            return reply


def hold_clock(sandbox: Sandbox, *, name: str) -> Json:
    """Handle the operation ``hold``."""
    identity = sandbox.reactions.awaited.add_clock_hold(name)
    return {"id": identity, "text": [f"Hold {identity}: the clock skips no time until it is released."]}


def release_clock(sandbox: Sandbox, *, id: int) -> Json:  # noqa: A002 - a request field
    """Handle the operation ``release``."""
    sandbox.reactions.awaited.release_clock_hold(id)
    sandbox.reactions.restart_client_waits()
    return {"text": [f"Released hold {id}."]}


def freeze(sandbox: Sandbox) -> Json:
    """Handle the operation ``freeze``."""
    sandbox.clock.freeze(frozen=True)
    return {"text": [f"The clock is frozen at {format_time(sandbox.refresh_current_time())}."]}


def unfreeze(sandbox: Sandbox) -> Json:
    """Handle the operation ``unfreeze``."""
    sandbox.clock.freeze(frozen=False)
    return {"text": [f"The clock runs from {format_time(sandbox.refresh_current_time(exactly=True))}."]}


def timers(sandbox: Sandbox) -> Json:
    """Handle the operation ``timers``."""
    found = sorted(sandbox.list_data_and_fault_timers())[:_LISTED_MAX]
    text = [f"+{format_duration(max(0, each.at - sandbox.now))}: {_describe_timer(each)}" for each in found]
    return {"timers": [_timer_to_json(each) for each in found], "text": text or ["No timer is set."]}
