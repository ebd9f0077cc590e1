"""The result of an experiment: its figures, the values of its programs, and its history as tables and pictures."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, fields
from math import inf
from typing import TYPE_CHECKING, Any, Final, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.support.known_bugs import describe_known_bugs
from refjs.support.terminal import escape_control_chars
from sim.analysis.figures import Figures
from sim.analysis.flows import Flows
from sim.analysis.lanes import Role, groups, lanes
from sim.analysis.outcomes import classify_publishes
from sim.checkers.evidence import Publish, collect
from sim.histories.records import Delivered, Outcome, Sized
from sim.histories.unknown import UNKNOWN
from sim.scenarios.scenario import Run

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.figure import Figure

    from sim.pictures.inline import InlineReport
    from sim.pictures.sequence import Arrow

FIGURES: Final = tuple(each.name for each in fields(Figures))


@final
@dataclass(frozen=True, slots=True, repr=False)
class Result(Figures):
    """The figures of one run. The times in its tables and pictures are seconds since the start of the experiment."""

    release: str
    known_bugs: tuple[str, ...]
    """The release's known bugs that concern the streams, and that the figures may not show."""
    notes: tuple[str, ...]
    """Remarks on the run, such as the settings of ``config`` that the servers did not get."""
    returned: dict[str, Any]
    """The return value of each process and coroutine by name, or ``UNKNOWN`` if it had not returned at the end."""
    run: Run
    """The plan and the history. Their times include the startup of the servers."""
    origin_ns: Nanos
    """When the experiment started, on the clock of ``run``."""

    def __repr__(self) -> str:
        lines = [f"{self.server}, seed {self.run.seed}"]
        lines += [f"  {name:<28}{getattr(self, name)}" for name in FIGURES]
        lines += [f"  {count} without an ack: {escape_control_chars(why)}" for why, count in self.reasons.items()]
        lines += [f"  {name} returned {value!r:.80}" for name, value in self.returned.items()]
        lines += [f"  note: {note}" for note in self.notes]
        return "\n".join([*lines, *describe_known_bugs(self.release, self.known_bugs)])

    @property
    def server(self) -> str:
        """Which server ran, such as ``nats-server 2.15.4`` or ``refjs``."""
        return self.run.server

    @property
    def reasons(self) -> dict[str, int]:
        """The number of refused and unanswered messages for each reason, with the commonest first."""
        publishes = (each for found in collect(self.run.history).publishes.values() for each in found)
        return dict(Counter(_explain(each) for each in publishes if each.outcome is not Outcome.OK).most_common())

    @property
    def publishes(self) -> pd.DataFrame:
        """One row for each message, which arrived at ``seconds``. Without an ack, it has a ``reason``."""
        evidence = collect(self.run.history)
        outcomes = classify_publishes(Flows(evidence))
        rows = [
            (
                self._convert(each.invoked),
                *(each.client, stream, each.value, str(outcomes[each])),
                *(each.seq or UNKNOWN, each.attempts),
                (each.waited_until - each.invoked) / MILLISECOND if each.acknowledged else inf,
                "" if each.outcome is Outcome.OK else _explain(each),
            )
            for stream, found in evidence.publishes.items()
            for each in found
        ]
        names = "seconds", "client", "stream", "text", "outcome", "seq", "attempts", "latency_ms", "reason"
        return build_table(rows, names)

    @property
    def deliveries(self) -> pd.DataFrame:
        """One row for each delivery. ``consumer`` has the form ``STREAM/NAME``, and ``delivery`` counts from 1."""
        rows = [
            (self._convert(each.at), each.client, each.consumer, each.value, each.seq, each.delivery)
            for each in self.run.history.of(Delivered)
        ]
        return build_table(rows, ("seconds", "client", "consumer", "text", "seq", "delivery"))

    @property
    def stored(self) -> pd.DataFrame:
        """The counters of each running replica, sampled every two seconds."""
        rows = [
            (self._convert(each.at), each.server, each.stream, each.messages, each.first_seq, each.last_seq)
            for each in self.run.history.of(Sized)
            if each.at >= self.origin_ns
        ]
        return build_table(rows, ("seconds", "server", "stream", "messages", "first_seq", "last_seq"))

    @property
    def leaders(self) -> pd.DataFrame:
        """One row for each term in which a server led the first replicated stream, in the order of the terms."""
        evidence = collect(self.run.history)
        rows = [
            (span.term, lane.server, max(0, self._convert(span.begin)), self._convert(span.end))
            for lane in lanes(evidence, next(iter(groups(evidence)), ""))
            for span in lane.spans
            if span.role is Role.LEADER and span.end > self.origin_ns
        ]
        return build_table(sorted(rows), ("term", "server", "begin", "end"))

    def draw(self) -> Figure:
        """Return the timeline of the servers, the publishes and the deliveries."""
        from sim.pictures.timeline import draw  # noqa: PLC0415 - matplotlib is slow to import

        figure = draw(self.run.history, origin=self.origin_ns)
        stall = "endless" if self.stall_seconds == inf else f"{self.stall_seconds:.1f} s"
        title = f"lost messages: {self.lost}, longest stall: {stall}"
        figure.texts[0].set_text(f"{title} ({self.server}, seed {self.run.seed})")
        return figure

    def report(self) -> InlineReport:
        """Return the zoomable report for a notebook. It uses the times of ``run``."""
        from sim.pictures.inline import inline_report  # noqa: PLC0415 - few experiments need the report

        return inline_report(self.run.history, self.run.result)

    def arrows(
        self, pattern: str = "", *, kinds: Collection[str] = (), begin: float = 0, end: float = inf
    ) -> list[Arrow]:
        """Return the network messages for a sequence diagram, as ``pictures.arrows`` does. Needs ``capture=True``."""
        from sim.pictures.sequence import arrows  # noqa: PLC0415 - matplotlib is slow to import

        return arrows(self.run.history, pattern, kinds=kinds, begin=begin, end=end, origin=self.origin_ns)

    def _convert(self, at: Nanos) -> float:
        return (at - self.origin_ns) / SECOND


def _explain(publish: Publish) -> str:
    return publish.error or "no response by the end of the run"


def build_table(rows: Iterable[Sequence[object]], columns: Sequence[str]) -> pd.DataFrame:
    """Return a table in which ``UNKNOWN`` is ``pandas.NA``."""
    import pandas as pd  # noqa: PLC0415 - pandas is slow to import

    listed = list(rows)
    cells = {name: [row[number] for row in listed] for number, name in enumerate(columns)}
    table = {name: pd.Series([pd.NA if each is UNKNOWN else each for each in values]) for name, values in cells.items()}
    for name, values in cells.items():
        known = [each for each in values if each is not UNKNOWN]
        if len(known) < len(values) and all(type(each) in (int, float) for each in known):
            table[name] = table[name].astype(
                "Int64" if known and all(type(each) is int for each in known) else "Float64"
            )
    return pd.DataFrame(table)
