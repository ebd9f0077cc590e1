"""The long lists in a stream's info: subjects and deleted messages.

They show the stream as it was when it was asked for, and are written in parts: others are served in between.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, final

from refjs.engine.engine import Engine
from refjs.engine.timers import Timer
from refjs.jetstream.api.subject_counts import SubjectCounts
from refjs.stream.incremental import MissingSeqs
from refjs.stream.message_index import ROWS
from refjs.types.json_text import counts_map
from refjs.types.units import Nanos, Subject

_SUBJECTS: Final = 1024
"""How many subjects a part has."""
_AT_ONCE: Final = 4096
"""So many subjects are sorted, or sequences listed, before others have their turn; to write a subject counts twice."""


@final
class InfoDetails:
    """The messages of the ``subjects`` that are ``shown``, and what is ``missing``; ``reply`` gets both as JSON."""

    def __init__(
        self,
        engine: Engine,
        subjects: SubjectCounts | None,
        shown: range,
        missing: MissingSeqs | None,
        reply: Callable[[str, str], None],
    ) -> None:
        self._engine = engine
        self._reply = reply
        self._subjects: list[str] = []
        self._deleted: list[str] = []
        self._spent = 0 if subjects is None else len(subjects)  # to note them was the first part
        self._parts = self._write(subjects, shown, missing)
        self._timer = Timer(self._on_timeout)

    def go_on(self) -> None:
        """Write some parts, and leave others for later."""
        while (cost := next(self._parts, None)) is not None:
            self._spent += cost
            if self._spent >= _AT_ONCE and self._engine.incremental:
                self._spent = 0
                self._engine.timers.set(self._timer, self._engine.now + 1)
                return
        self._reply(",".join(self._subjects), ",".join(self._deleted))

    def _on_timeout(self, _now: Nanos) -> None:
        self.go_on()

    def _write(self, subjects: SubjectCounts | None, shown: range, missing: MissingSeqs | None) -> Iterator[int]:
        """Write everything, and yield after each part what it has cost."""
        if subjects is not None:
            yield 0
            yield from subjects.sort(shown.stop)
            yield from self._write_subjects(subjects.ordered[shown.start : shown.stop], subjects.counts)
        for seqs in () if missing is None else missing.parts():
            if seqs:
                self._deleted.append(",".join([str(seq) for seq in seqs]))
            yield ROWS

    def _write_subjects(self, ordered: list[Subject], counts: dict[Subject, int]) -> Iterator[int]:
        if "\ufffd" in b"\n".join(ordered).decode(errors="replace"):  # what is no UTF-8 is in the order of its text
            renamed = {each.decode(errors="replace").encode(): counts[each] for each in ordered}
            ordered, counts = sorted(renamed), renamed
        for start in range(0, len(ordered), _SUBJECTS):
            part = ordered[start : start + _SUBJECTS]
            self._subjects.append(counts_map({each.decode(): counts[each] for each in part})[1:-1])
            yield 2 * len(part)
