"""Adds the steps of an existing trace to a draft, so that other steps can go between them."""

import re
from collections.abc import Callable, Iterable
from typing import Final, final

import msgspec
from msgspec.structs import replace

from refjs.conform.generator.draft import Draft
from refjs.conform.generator.values import HOUR
from refjs.conform.language.endpoint import api_endpoint_of_subject
from refjs.conform.traces.moments import map_timestamps
from refjs.conform.traces.trace import ARCHIVE, REST, Request, Restart, Step, Trace, Upload
from refjs.core.types.units import MILLISECOND

_NUMBER: Final = re.compile(r"\d+")
_REFERENCE: Final = re.compile(rb"(\{(?:time )?[a-z]+)(\d+)(?=\+*\})")
"""Matches the placeholders that name an earlier step."""
_PACE_MAX: Final = 30
"""A longer gap between two steps, in ms, is a pause."""
_BEFORE_STEP: Final = 4
_CONFIGURES_STREAM: Final = ("STREAM.CREATE", "STREAM.UPDATE", "STREAM.RESTORE")

type Rewrite = Callable[[Step], Iterable[Step]]


@final
class Replay:
    """Adds a trace to ``draft`` step by step. The steps get new times and new lanes.

    ``rewrite`` returns the steps that replace one step. Without ``keeps_pauses``, only the waits for an idle server
    remain.
    """

    def __init__(
        self, draft: Draft, trace: Trace, rewrite: Rewrite = lambda step: [step], *, keeps_pauses: bool = True
    ) -> None:
        self._draft, self._trace, self._rewrite, self._keeps_pauses = draft, trace, rewrite, keeps_pauses
        self._numbers: dict[str, str] = {}
        self._times: list[tuple[int, int]] = []
        """The old and the new time of each step that has been passed."""
        self.position = 0
        """The index of the next step."""

    def add_steps_before(self, position: int) -> None:
        """Add the steps up to the index ``position``. After the last step, also add the pause that ends the trace."""
        draft, steps = self._draft, self._trace.steps
        for index in range(self.position, min(position, len(steps))):
            step = steps[index]
            is_rest = isinstance(step, Request) and step.lane.startswith(REST)
            gap = step.at - (steps[index - 1].at if index else step.at)
            if is_rest or (self._keeps_pauses and gap > _PACE_MAX):
                draft.wait(max(gap - draft.pace, 0))
            self._times.append((step.at, draft.now))
            for each in self._rewrite(self._rename_lanes(map_timestamps(step, self._move_timestamp))):
                self._add_step(replace(each, at=draft.now))
            if index + 1 == len(steps) and self._keeps_pauses:
                draft.wait(max(self._trace.end - step.at - _PACE_MAX - draft.settle, 0))
        self.position = max(self.position, position)

    def _add_step(self, step: Step) -> None:
        draft = self._draft
        draft.account = draft.client = ""
        draft.add(step)
        if not isinstance(step, Request) or not isinstance(step.json, dict) or not step.subject.startswith("$JS.API."):
            return
        endpoint, reply = api_endpoint_of_subject(step.subject), draft.reply(step.lane)
        config = step.json.get("config", step.json)
        if "error" in reply or not reply or not isinstance(config, dict):
            return
        if endpoint in _CONFIGURES_STREAM:
            draft.configs[step.account, step.subject.rpartition(".")[2]] = config
        elif "config" in reply and "stream_name" in reply:
            is_named = step.lane not in draft.rehearsal.player.recording.names
            name = reply["name"] if is_named else f"{{{step.lane}}}"
            draft.configs[step.account, f"{reply['stream_name']}.{name}"] = config

    def _move_timestamp(self, at: int) -> int:
        """Return the new time of a timestamp, which keeps its place among the steps."""
        for old, new in self._times:
            if old >= at:
                return max(new - min(old - at, _BEFORE_STEP), 0)
        old, new = self._times[-1]
        return new + (at - old if self._keeps_pauses else HOUR // MILLISECOND)

    def _rename_lanes(self, step: Step) -> Step:
        """Give a step's lane the number of its new position, and let its references follow."""

        def rename(lane: str) -> str:
            return _NUMBER.sub(lambda old: self._numbers.setdefault(old[0], str(len(self._draft.steps))), lane, count=1)

        def follow(found: re.Match[bytes]) -> bytes:
            return found[1] + self._numbers.get(found[2].decode(), "").encode()

        if isinstance(step, Restart):
            return step
        if isinstance(step, Upload):
            step = replace(step, archive=rename(step.archive), restore=rename(step.restore))
        elif _REFERENCE.search(text := msgspec.json.encode(step)):
            step = msgspec.json.decode(_REFERENCE.sub(follow, text), type=type(step))
        return replace(step, lane=rename(step.lane))


def list_interruptible_positions(trace: Trace) -> list[int]:
    """Return the indexes before which other steps may go: not inside a batch or a backup, and not before a wait."""
    spans: dict[str, list[int]] = {}
    for index, step in enumerate(trace.steps):
        lane = getattr(step, "lane", "")
        if isinstance(step, Upload) or lane.startswith(ARCHIVE):
            name = step.archive if isinstance(step, Upload) else lane
        else:
            name = lane.split(".")[1] if lane.endswith("$FI") else getattr(step, "headers", {}).get("Nats-Batch-Id")
        if name is not None:
            spans.setdefault(name, []).append(index)
    inside = {index for span in spans.values() for index in range(span[0] + 1, span[-1] + 1)}
    return [
        index
        for index, step in enumerate(trace.steps)
        if index and index not in inside and not getattr(step, "lane", "").startswith(REST)
    ] + [len(trace.steps)]
