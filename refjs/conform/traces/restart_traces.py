"""Generates random consumer traces in which the server restarts once or twice.

The traces are built by inserting restarts into the output of ``consumer_traces``. Traces that run concurrently share
the same server restarts. If bit 0 of the seed is set, the first restart kills the server instead of stopping it
cleanly. Bit 1 of the seed selects a kill for the second restart.

After a restart, nats-server 2.15.1 loses the timing and order of redeliveries (docs/divergences.md). Each generated
trace avoids depending on redelivery order in one of two ways. Some traces set the ack wait to one hour, so that no
redelivery becomes due. In the remaining traces, only one message is due for redelivery at the restart, and no client is
waiting for that message.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from random import Random
from typing import Final

import msgspec

from refjs.conform.matching import Json
from refjs.conform.traces.consumer_traces import consumer_trace
from refjs.conform.traces.moments import moved
from refjs.conform.traces.trace import Ack, Request, Restart, Step, Subscribe, Trace, Unsubscribe
from refjs.types.units import MILLISECOND

_PACE: Final = 30
_QUIET: Final = 240
"""The idle time in ms before and after a restart."""
_OVERDUE: Final = 690
"""The time in ms after which every delivered message is due for redelivery."""
_MEETING: Final = 3000
"""The earliest time in ms at which a trace first restarts the server.

Concurrent traces must wait for each other before a restart, so most traces are aligned to restart at the same time.
"""
_ACK_WAIT: Final = 576 * MILLISECOND
_FAR: Final = 3600 * 1000 * MILLISECOND
_CREATE: Final = "$JS.API.STREAM.CREATE."
_DELETE: Final = "$JS.API.STREAM.MSG.DELETE."
_RESET: Final = "$JS.API.CONSUMER.RESET."
_LIMITS: Final = ("max_msgs", "max_msgs_per_subject")
_KILLS: Final = 3
"""A mask for the bits of the seed that select whether each restart kills the server or stops it cleanly."""
_AGAIN: Final = " again"
"""The suffix that is added to a subscription's name when the client resubscribes after a server restart."""


def restart_trace(seed: int, number: int) -> Trace:
    """Generate the random trace with this seed and number, in which the server restarts once or twice.

    The two lowest bits of the seed select whether each restart kills the server or stops it cleanly.
    """
    chance = Random(f"restarts {seed}/{number}")  # noqa: S311 - not a secret
    trace = consumer_trace(seed, number)
    overdue = chance.random() < 0.5 and not _pins(trace.steps)  # noqa: PLR2004
    limited = not seed & _KILLS or not _removes(trace.steps)
    steps: Sequence[Step] = [_adapted(_filed(step, limited=limited), overdue=overdue) for step in trace.steps]
    steps = list(_without_old_refusals(steps))
    if overdue and _gives_up(trace.steps):
        steps = [_placed(step) for step in steps]
    if "workqueue" in _retentions(trace.steps):
        steps = [_without_skipping(step) for step in steps]
    count = len(steps)
    for nth, location in enumerate(sorted(chance.sample(range(4, count), chance.choice((1, 1, 2))))):
        restart = Restart(at=0, kill=bool(seed >> nth & 1))
        steps = _interrupted(steps, location + len(steps) - count, restart, overdue=overdue)
    steps = list(_without_late_answers(steps))
    first = next(step.at for step in steps if isinstance(step, Restart))
    steps = _delayed(steps, 0, max(_MEETING - first, 0))
    return Trace(steps=steps, end=steps[-1].at + trace.end - trace.steps[-1].at)


def _configs(steps: Sequence[Step]) -> Iterator[dict[str, Json]]:
    """Yield each consumer configuration that the steps send."""
    for step in steps:
        config = step.json.get("config") if isinstance(step, Request) and isinstance(step.json, dict) else None
        if isinstance(config, dict):
            yield config


def _pins(steps: Sequence[Step]) -> bool:
    """Return whether any consumer uses the ``pinned_client`` priority policy.

    Traces with pinned clients must not unsubscribe before a restart, because nats-server can pin a client that has
    unsubscribed.
    """
    return any(config.get("priority_policy") == "pinned_client" for config in _configs(steps))


def _without_old_refusals(steps: Sequence[Step]) -> Iterator[Step]:
    """Replace each -NAK that follows a consumer reset with +WPI.

    After a restart, nats-server would treat a -NAK for a delivery from before the reset as valid and redeliver the
    message.
    """
    was_reset = False
    for step in steps:
        was_reset |= isinstance(step, Request) and step.subject.startswith(_RESET)
        if was_reset and isinstance(step, Ack) and step.text.startswith("-NAK"):
            yield msgspec.structs.replace(step, text="+WPI")
        else:
            yield step


def _without_late_answers(steps: Sequence[Step]) -> Iterator[Step]:
    """Send acks without a reply subject after a consumer reset that is followed by a server restart.

    When nats-server restarts, it forgets how far a reset consumer had scanned the stream.
    """
    was_reset = restarted = False
    for step in steps:
        was_reset |= isinstance(step, Request) and step.subject.startswith(_RESET)
        restarted |= was_reset and isinstance(step, Restart)
        if restarted and isinstance(step, Ack) and not step.text.startswith("+NXT"):
            yield msgspec.structs.replace(step, lane="")
        else:
            yield step


def _gives_up(steps: Sequence[Step]) -> bool:
    """Return whether any consumer has a ``max_deliver`` limit."""
    return any(config.get("max_deliver", -1) != -1 for config in _configs(steps))


def _placed(step: Step) -> Step:
    """Add an explicit start sequence to a consumer reset request that has none.

    The default reset position is unpredictable, because nats-server may forget which messages exceeded ``max_deliver``.
    """
    if isinstance(step, Request) and step.subject.startswith(_RESET) and step.json is None:
        return msgspec.structs.replace(step, json={"seq": 1})
    return step


def _retentions(steps: Sequence[Step]) -> list[Json]:
    """Return the retention policy of each stream that the steps create."""
    configs = (step.json for step in steps if isinstance(step, Request) and step.subject.startswith(_CREATE))
    return [config["retention"] for config in configs if isinstance(config, dict)]


def _without_skipping(step: Step) -> Step:
    """Make a reset to an explicit sequence go back to the start of the stream.

    At a restart, nats-server removes the messages of a work queue that a reset has skipped.
    """
    if isinstance(step, Request) and step.subject.startswith(_RESET) and step.json is not None:
        return msgspec.structs.replace(step, json={"seq": 1})
    return step


def _removes(steps: Sequence[Step]) -> bool:
    """Return whether messages are removed individually, by a delete request or by the retention policy.

    If messages are removed individually, a killed nats-server can restore messages that a stream limit had removed.
    """
    deletes = any(isinstance(step, Request) and step.subject.startswith(_DELETE) for step in steps)
    return deletes or any(retention != "limits" for retention in _retentions(steps))


def _filed(step: Step, *, limited: bool) -> Step:
    """Change a stream create request to file storage, so that the messages survive a restart (STR-SEQ-004).

    If ``limited`` is False, the stream's limits on the number of messages are also removed.
    """
    if isinstance(step, Request) and step.subject.startswith(_CREATE) and isinstance(step.json, dict):
        config = {key: value for key, value in step.json.items() if limited or key not in _LIMITS}
        return msgspec.structs.replace(step, json={**config, "storage": "file"})
    return step


def _adapted(step: Step, *, overdue: bool) -> Step:
    """Adjust a step so that either no redelivery is due for an hour or only one message is pending at a time."""
    if isinstance(step, Ack):
        text = step.text
        if overdue and "no_wait" in text:
            text = "+NXT"
        elif not overdue and text.startswith("-NAK"):
            text = "+WPI"
        return msgspec.structs.replace(step, text=text)
    body = step.json if isinstance(step, Request) else None
    if not isinstance(body, dict):
        return step
    config = body.get("config")
    if isinstance(config, dict):
        return msgspec.structs.replace(step, json={**body, "config": _adapted_config(config, overdue=overdue)})
    # Remove no_wait, because nats-server rejects no_wait pull requests at unpredictable times if the consumer has
    # reached max_ack_pending.
    if overdue:
        body = {key: value for key, value in body.items() if key != "no_wait"}
    return msgspec.structs.replace(step, json=body)


def _adapted_config(config: dict[str, Json], *, overdue: bool) -> dict[str, Json]:
    config = dict(config)
    if config.get("deliver_policy") == "last_per_subject":
        # Avoid last_per_subject, because nats-server selects a different set of initial messages after a restart.
        config["deliver_policy"] = "all"
    if config["ack_policy"] in ("none", "flow_control"):
        return config
    if overdue:
        return {"ack_wait": _ACK_WAIT, **config, "max_ack_pending": 1}
    config.pop("backoff", None)
    config.pop("max_ack_pending", None)
    return {**config, "ack_wait": _FAR}


def _interrupted(steps: Sequence[Step], location: int, restart: Restart, *, overdue: bool) -> Sequence[Step]:
    """Insert ``restart`` before the step at index ``location``, and delay all later steps."""
    before, at = steps[:location], steps[location].at
    leaving = [Unsubscribe(at=0, lane=lane) for lane in _heard(before)] if overdue else []
    coming = [
        msgspec.structs.replace(step, lane=f"{step.lane}{_AGAIN}")
        for step in before
        if overdue and isinstance(step, Subscribe) and not step.lane.startswith("any") and _AGAIN not in step.lane
    ]
    inserted: list[Step] = []
    now = at
    for step in leaving:
        inserted.append(msgspec.structs.replace(step, at=now))
        now += _PACE
    now += _OVERDUE if overdue else _QUIET
    inserted.append(msgspec.structs.replace(restart, at=now))
    now += _QUIET
    for again in coming:
        inserted.append(msgspec.structs.replace(again, at=now))
        now += _PACE
    return [*before, *inserted, *_delayed(steps[location:], at, now - at)]


def _heard(steps: Sequence[Step]) -> Sequence[str]:
    """Return the names of the subscriptions and reply inboxes that can still receive messages after ``steps``."""
    lanes: dict[str, None] = {}
    for step in steps:
        if isinstance(step, Unsubscribe):
            lanes.pop(step.lane, None)
        elif isinstance(step, Request | Ack | Subscribe) and step.lane.startswith(("pull", "ack", "sub")):
            lanes[step.lane] = None
    return list(lanes)


def _delayed(steps: Sequence[Step], since: int, delay: int) -> Sequence[Step]:
    """Delay ``steps``, and also delay their timestamp placeholders that are at or after ``since``."""
    return [
        moved(msgspec.structs.replace(step, at=step.at + delay), lambda at: at + delay if at >= since else at)
        for step in steps
    ]
