"""Plays a trace with a schedule."""

from collections import deque
from collections.abc import Callable
from typing import Final
from unittest.mock import patch

from refjs.conform.language.endpoint import api_endpoint_of_subject
from refjs.conform.traces.builder import STREAM
from refjs.conform.traces.trace import MARK, Request, Trace
from refjs.core.storage import segment_names
from tests.core.storage.model import judge
from tests.core.storage.model.faults import Faults
from tests.core.storage.model.schedule import END, Schedule

_NUMBERS: Final = 97
"""The number of segment numbers in a run with the option ``wrap``. Small segments need more of them."""
_ENDPOINTS: Final = ("STREAM.CREATE", "STREAM.UPDATE", "STREAM.MSG.DELETE", "STREAM.PURGE")
_BATCH: Final = "Nats-Batch-Id"


def writes_of(trace: Trace) -> list[Request]:
    """Return the steps of a trace that can change its first stream."""
    return [
        step
        for step in trace.steps
        if isinstance(step, Request)
        and (
            _is_publish(step) or (api_endpoint_of_subject(step.subject) in _ENDPOINTS and step.subject.endswith(STREAM))
        )
    ]


def play(trace: Trace, schedule: Schedule) -> None:
    """Raise ``AssertionError`` if the servers lose a message, keep an erased one, or leak disk space or memory."""
    features = schedule.deployment.features
    few = _NUMBERS * (3 if "small_sizes" in features else 1)
    numbers = patch.object(segment_names, "NUMBER_MAX", few if "wrap" in features else segment_names.NUMBER_MAX)
    with numbers:
        run = Faults(schedule.deployment)
        try:
            _play_steps(run, deque(writes_of(trace)), schedule)
        except Exception as error:
            lines = [f"{name}: {line.text}" for name, line in run.servers.lines if "metadata leader" not in line.text]
            error.add_note("\n".join([*run.diary, "server logs:", *lines[-20:]]))
            raise


def _play_steps(run: Faults, steps: deque[Request], schedule: Schedule) -> None:
    """Create the stream, play the steps, and check the result before and after a restart of all servers."""
    creations = (steps.popleft() for _ in range(len(steps)))
    if not any(run.create(each.json) for each in creations if ".CREATE." in each.subject):
        return
    while steps:
        for event in schedule.events.get(steps[0].lane, ()) if steps[0].lane else ():
            run.inject(event)
        run.diary.append(api_endpoint_of_subject(steps[0].subject))
        _send_next(run, steps)
    for event in schedule.events.get(END, ()):
        run.inject(event)
    run.scale_up()
    run.free_disks()
    run.check_all()
    judge.check_idle(run.servers)
    if "small_sizes" in run.features:
        judge.check_resources(run.servers)
    for name in list(run.servers.nodes):
        run.servers.kill(name)
    run.check_all()


def _send_next(run: Faults, steps: deque[Request]) -> None:
    """Send the next step, together with the following ones of its batch or its write."""
    step, count, run.pipelined = steps[0], max(run.pipelined, 1), 0
    if batch := step.headers.get(_BATCH):
        run.free_disks()
        run.publish_batch(_take(steps, len(steps), lambda each: each.headers.get(_BATCH) == batch))
    elif _is_publish(step) and count * step.copies > 1:
        run.free_disks()
        together = _take(steps, count, lambda each: _is_publish(each) and _BATCH not in each.headers)
        run.publish_together([each for each in together for _ in range(each.copies)])
    elif _is_publish(step):
        run.publish(steps.popleft())
    elif ".MSG.DELETE." in step.subject:
        run.delete(steps.popleft().json or {})
    elif ".PURGE." in step.subject:
        run.purge(steps.popleft().json or {})
    else:
        run.free_disks()
        run.update(steps.popleft().json or {})


def _take(steps: deque[Request], most: int, fits: Callable[[Request], bool]) -> list[Request]:
    taken: list[Request] = []
    while steps and len(taken) < most and fits(steps[0]):
        taken.append(steps.popleft())
    return taken


def _is_publish(step: Request) -> bool:
    return step.subject.startswith(f"{MARK}.")
