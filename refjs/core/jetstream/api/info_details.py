"""Encoding of the subject counts and deleted sequences in a STREAM.INFO response.

The subject counts and deleted sequences reflect the state of the stream at the time of the request. A large stream can
have very many subjects and deleted sequences, so the server encodes them in steps and serves other clients between the
steps.
"""

from collections.abc import Callable
from typing import final

from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.stream.incremental import MissingSeqs
from refjs.core.stream.store import MessageStore
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.json_text import encode_int_map
from refjs.core.types.steps import Steps, sort_in_steps, split_into_chunks
from refjs.core.types.units import Nanos, Subject


@final
class SubjectCounts:
    """The subjects that matched a pattern at one instant, and the number of messages on each (STR-INF-004)."""

    def __init__(self) -> None:
        self.subjects: list[Subject] = []
        self.numbers: list[int] = []

    def collect(self, store: MessageStore, pattern: Subject) -> Steps[None]:
        """Add the subjects of ``store`` that match ``pattern``. The store must not change meanwhile."""
        chains = store.subjects.values
        for chunk in store.subjects.scan(pattern, store.sizes.chunk):
            self.subjects += chunk
            self.numbers += [chains[subject].count for subject in chunk]
            yield 2


@final
class InfoDetails:
    """An encoder for one page of subject counts and the list of deleted sequences. The stream may change meanwhile.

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
        self._steps = _encode_and_reply(subjects, shown, missing, reply, engine.options.sizes)
        self._timer = Timer(self.continue_encoding)

    def continue_encoding(self, _now: Nanos) -> None:
        """Encode for one turn, and reply when encoding is complete."""
        if not self._engine.turn.advance(self._steps):
            self._engine.timers.set_for_next_turn(self._timer)


def _encode_and_reply(
    subjects: SubjectCounts | None,
    shown: range,
    missing: MissingSeqs | None,
    reply: Callable[[str, str], None],
    sizes: Sizes,
) -> Steps[None]:
    counts = "" if subjects is None else (yield from _encode_subject_counts(subjects, shown, sizes))
    deleted: list[str] = []
    for seqs in () if missing is None else missing.iter_batches():
        if seqs:
            deleted.append(",".join([str(seq) for seq in seqs]))
        yield sizes.page_rows // 4
    reply(counts, ",".join(deleted))


def _encode_subject_counts(found: SubjectCounts, shown: range, sizes: Sizes) -> Steps[str]:
    counts: dict[Subject, int] = {}
    for pairs in split_into_chunks(zip(found.subjects, found.numbers, strict=True), sizes.chunk):
        counts.update(pairs)
        yield 2
    ordered = (yield from sort_in_steps(found.subjects, sizes, shown.stop))[shown.start : shown.stop]
    if "\ufffd" in b"\n".join(ordered).decode(errors="replace"):  # Invalid UTF-8 is sorted by its decoded text.
        renamed: dict[Subject, int] = {}
        for subject in ordered:
            renamed[subject.decode(errors="replace").encode()] = counts[subject]
            yield 1
        ordered, counts = (yield from sort_in_steps(list(renamed), sizes)), renamed
    parts: list[str] = []
    for chunk in split_into_chunks(ordered, sizes.chunk):
        parts.append(encode_int_map({each.decode(): counts[each] for each in chunk})[1:-1])
        yield sizes.chunk // 2
    return ",".join(parts)
