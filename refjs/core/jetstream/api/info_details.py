"""Encoding of the subject counts and deleted sequences in a STREAM.INFO response.

The subject counts and deleted sequences reflect the state of the stream at the time of the request. A large stream can
have very many subjects and deleted sequences, so the server encodes them in steps and serves other clients between the
steps.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, final

from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.jetstream.api.subject_counts import SubjectCounts
from refjs.core.stream.incremental import MissingSeqs
from refjs.core.stream.message_index import ROWS
from refjs.core.types.json_text import encode_int_map
from refjs.core.types.units import Nanos, Subject

_SUBJECTS: Final = 1024
"""The number of subjects to encode in one step."""
_AT_ONCE: Final = 4096
"""The number of subjects to sort or deleted sequences to list in one event loop turn.

Encoding one subject as JSON costs as much of this budget as sorting two subjects.
"""


@final
class InfoDetails:
    """An incremental encoder for one page of subject counts and the list of deleted sequences.

    When encoding is complete, the ``reply`` callback receives the subject counts and the deleted sequences as JSON.
    """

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
        # The caller has already collected the subjects, which counts toward the work budget of the first event loop
        # turn.
        self._spent = 0 if subjects is None else len(subjects)
        self._parts = self._encode_subjects_and_deleted(subjects, shown, missing)
        self._timer = Timer(self._resume_encoding_on_timer)

    def continue_encoding(self) -> None:
        """Encode until the work budget of this event loop turn is used up, and reply when encoding is complete."""
        while (cost := next(self._parts, None)) is not None:
            self._spent += cost
            if self._spent >= _AT_ONCE and self._engine.incremental:
                self._spent = 0
                self._engine.timers.set(self._timer, self._engine.now + 1)
                return
        self._reply(",".join(self._subjects), ",".join(self._deleted))

    def _resume_encoding_on_timer(self, _now: Nanos) -> None:
        self.continue_encoding()

    def _encode_subjects_and_deleted(
        self, subjects: SubjectCounts | None, shown: range, missing: MissingSeqs | None
    ) -> Iterator[int]:
        """Encode the subject counts and the deleted sequences in steps, yielding the amount of work in each step."""
        if subjects is not None:
            yield 0
            yield from subjects.sort_incrementally(shown.stop)
            yield from self._encode_subject_counts(subjects.ordered[shown.start : shown.stop], subjects.counts)
        for seqs in () if missing is None else missing.iter_batches():
            if seqs:
                self._deleted.append(",".join([str(seq) for seq in seqs]))
            yield ROWS

    def _encode_subject_counts(self, ordered: list[Subject], counts: dict[Subject, int]) -> Iterator[int]:
        # If a subject is not valid UTF-8, sort the subjects by their decoded text.
        if "\ufffd" in b"\n".join(ordered).decode(errors="replace"):
            renamed = {each.decode(errors="replace").encode(): counts[each] for each in ordered}
            ordered, counts = sorted(renamed), renamed
        for start in range(0, len(ordered), _SUBJECTS):
            part = ordered[start : start + _SUBJECTS]
            self._subjects.append(encode_int_map({each.decode(): counts[each] for each in part})[1:-1])
            yield 2 * len(part)
