"""Random traces of consumers in which the server restarts: those of ``consumer_traces``, interrupted once or twice.

All traces of a run share these restarts, and its seed tells which are kills: the lowest bit the first one, the next bit
the second.

nats-server 2.15.1 does not know after a restart when a message is due again, nor in which order (docs/divergences.md).
In each trace there is therefore either nothing due for hours, or one message, which is due when the server goes, with
no client there to take it.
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
"""Ms without a request, before a restart and behind it."""
_OVERDUE: Final = 690
"""After so many ms everything is due that was delivered."""
_MEETING: Final = 3000
"""When most traces come to their first restart: all that are played together wait for one another there."""
_ACK_WAIT: Final = 576 * MILLISECOND
_FAR: Final = 3600 * 1000 * MILLISECOND
_CREATE: Final = "$JS.API.STREAM.CREATE."
_DELETE: Final = "$JS.API.STREAM.MSG.DELETE."
_RESET: Final = "$JS.API.CONSUMER.RESET."
_LIMITS: Final = ("max_msgs", "max_msgs_per_subject")
_KILLS: Final = 3
"""The bits of a seed that tell which restarts are kills."""
_AGAIN: Final = " again"
"""What is behind the name of a lane to which a client subscribes anew after a restart."""


def restart_trace(seed: int, number: int) -> Trace:
    """Return the trace ``number`` of ``seed``, with one or two restarts; the lowest bits of ``seed`` tell the kills."""
    chance = Random(f"restarts {seed}/{number}")  # noqa: S311 - not a secret
    trace = consumer_trace(seed, number)
    overdue = chance.random() < 0.5 and not _pins(trace.steps)  # noqa: PLR2004
    limited = not seed & _KILLS or not _removes(trace.steps)
    steps: Sequence[Step] = [_adapted(_filed(step, limited=limited), overdue=overdue) for step in trace.steps]
    steps = list(_without_old_refusals(steps))
    if overdue and _gives_up(trace.steps):
        steps = [_placed(step) for step in steps]
    count = len(steps)
    for nth, location in enumerate(sorted(chance.sample(range(4, count), chance.choice((1, 1, 2))))):
        restart = Restart(at=0, kill=bool(seed >> nth & 1))
        steps = _interrupted(steps, location + len(steps) - count, restart, overdue=overdue)
    steps = list(_without_late_answers(steps))
    first = next(step.at for step in steps if isinstance(step, Restart))
    steps = _delayed(steps, 0, max(_MEETING - first, 0))
    return Trace(steps=steps, end=steps[-1].at + trace.end - trace.steps[-1].at)


def _configs(steps: Sequence[Step]) -> Iterator[dict[str, Json]]:
    """Yield each configuration that a consumer is to have."""
    for step in steps:
        config = step.json.get("config") if isinstance(step, Request) and isinstance(step.json, dict) else None
        if isinstance(config, dict):
            yield config


def _pins(steps: Sequence[Step]) -> bool:
    """Tell whether clients may be pinned: nats-server pins clients that waited and have left."""
    return any(config.get("priority_policy") == "pinned_client" for config in _configs(steps))


def _without_old_refusals(steps: Sequence[Step]) -> Iterator[Step]:
    """Refuse nothing behind a reset: a delivery from before it would count again after a restart of nats-server."""
    was_reset = False
    for step in steps:
        was_reset |= isinstance(step, Request) and step.subject.startswith(_RESET)
        if was_reset and isinstance(step, Ack) and step.text.startswith("-NAK"):
            yield msgspec.structs.replace(step, text="+WPI")
        else:
            yield step


def _without_late_answers(steps: Sequence[Step]) -> Iterator[Step]:
    """Let no ack behind a reset and a restart be confirmed: nats-server forgets how far it had looked in vain."""
    was_reset = restarted = False
    for step in steps:
        was_reset |= isinstance(step, Request) and step.subject.startswith(_RESET)
        restarted |= was_reset and isinstance(step, Restart)
        if restarted and isinstance(step, Ack) and not step.text.startswith("+NXT"):
            yield msgspec.structs.replace(step, lane="")
        else:
            yield step


def _gives_up(steps: Sequence[Step]) -> bool:
    """Tell whether a message may be delivered too often."""
    return any(config.get("max_deliver", -1) != -1 for config in _configs(steps))


def _placed(step: Step) -> Step:
    """Name a sequence to each reset: else a consumer begins behind what it gave up, which nats-server may forget."""
    if isinstance(step, Request) and step.subject.startswith(_RESET) and step.json is None:
        return msgspec.structs.replace(step, json={"seq": 1})
    return step


def _removes(steps: Sequence[Step]) -> bool:
    """Tell whether messages go one by one: a killed nats-server takes back in their place what a limit had removed."""
    requests = [step for step in steps if isinstance(step, Request)]
    configs = [step.json for step in requests if step.subject.startswith(_CREATE)]
    return any(isinstance(config, dict) and config["retention"] != "limits" for config in configs) or any(
        step.subject.startswith(_DELETE) for step in requests
    )


def _filed(step: Step, *, limited: bool) -> Step:
    """Keep the stream in a file, as one in memory is gone after a restart (STR-SEQ-004), and maybe without limits."""
    if isinstance(step, Request) and step.subject.startswith(_CREATE) and isinstance(step.json, dict):
        config = {key: value for key, value in step.json.items() if limited or key not in _LIMITS}
        return msgspec.structs.replace(step, json={**config, "storage": "file"})
    return step


def _adapted(step: Step, *, overdue: bool) -> Step:
    """Return ``step`` as nats-server can go on with it: nothing comes again for hours, or one message at a time."""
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
    if overdue:  # when a full consumer refuses requests that would not wait is chance
        body = {key: value for key, value in body.items() if key != "no_wait"}
    return msgspec.structs.replace(step, json=body)


def _adapted_config(config: dict[str, Json], *, overdue: bool) -> dict[str, Json]:
    config = dict(config)
    if config.get("deliver_policy") == "last_per_subject":
        config["deliver_policy"] = "all"  # nats-server counts anew what it has, and otherwise
    if config["ack_policy"] in ("none", "flow_control"):
        return config
    if overdue:
        return {"ack_wait": _ACK_WAIT, **config, "max_ack_pending": 1}
    config.pop("backoff", None)
    config.pop("max_ack_pending", None)
    return {**config, "ack_wait": _FAR}


def _interrupted(steps: Sequence[Step], location: int, restart: Restart, *, overdue: bool) -> Sequence[Step]:
    """Put ``restart`` before the step at ``location``; it and all behind it come later."""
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
    """Return the lanes on which messages may come behind ``steps``."""
    lanes: dict[str, None] = {}
    for step in steps:
        if isinstance(step, Unsubscribe):
            lanes.pop(step.lane, None)
        elif isinstance(step, Request | Ack | Subscribe) and step.lane.startswith(("pull", "ack", "sub")):
            lanes[step.lane] = None
    return list(lanes)


def _delayed(steps: Sequence[Step], since: int, delay: int) -> Sequence[Step]:
    """Return ``steps`` so much later, and with them the points in time that they name, from ``since`` on."""
    return [
        moved(msgspec.structs.replace(step, at=step.at + delay), lambda at: at + delay if at >= since else at)
        for step in steps
    ]
