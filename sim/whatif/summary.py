"""Condenses a report into a few lines: the worst case of each figure, and the changes that help."""

from collections.abc import Iterator, Sequence
from typing import Final

from refjs.support.wording import format_count, join_with_and
from sim.whatif.report import Answer, Change, Report
from sim.whatif.trials import Figure, figure_or_infinity

LABELS: Final[dict[Figure, str]] = {
    "lost": "lost messages",
    "stall_seconds": "publisher stall",
    "consumer_stall_seconds": "consumer stall",
    "duplicates": "duplicate deliveries",
    "stored_twice": "messages stored twice",
}
_NAMES_MAX: Final = 3


def format_metric_value(figure: Figure, value: float | None, unit: str = " s") -> str:
    """Format one value of a figure. ``unit`` follows a duration."""
    if figure.endswith("_seconds"):
        return "endless" if value is None else f"{value:.1f}{unit}"
    return "all" if value is None else f"{value:,}"


def summarise_report(report: Report) -> Iterator[str]:
    """Yield one line for each figure, and one for each suggested change."""
    if not report.failures:
        yield "None of the selected failures is possible with so few servers or replicas."
        return
    for figure, label in LABELS.items():
        if figure != "stored_twice" or any(answer.nats_server.stored_twice.worst for answer in report.failures):
            yield f"{label.capitalize()}: {_describe_worst_case(report.failures, figure)}."
    helped: dict[str, list[tuple[Answer, Change]]] = {}
    pairs = [(answer, change) for answer in report.failures for change in answer.changes]
    for answer, change in sorted(pairs, key=lambda pair: list(LABELS).index(pair[1].improves[0])):
        helped.setdefault(change.change, []).append((answer, change))
    for text, cases in helped.items():
        figure = cases[0][1].improves[0]
        answers, changes = zip(*(case for case in cases if figure in case[1].improves), strict=True)
        names = _format_failure_names([answer.failure for answer in answers])
        before = max(
            (answer.nats_server.get_median_and_worst(figure).worst for answer in answers), key=figure_or_infinity
        )
        after = max(
            (change.nats_server.get_median_and_worst(figure).worst for change in changes), key=figure_or_infinity
        )
        # A change can also help by reducing only the median.
        amount = f" from {format_metric_value(figure, before)} to {format_metric_value(figure, after)}"
        amount = amount if figure_or_infinity(after) < figure_or_infinity(before) else ""
        costs = [label for each, label in LABELS.items() if any(each in change.worsens for _, change in cases)]
        but = f", but can increase the {join_with_and(costs)}" if costs else ""
        yield f"`{text}` reduces the {LABELS[figure]} in {names}{amount}{but}."
    if not helped:
        yield "The simulation found no change of settings that helps."


def _describe_worst_case(answers: Sequence[Answer], figure: Figure) -> str:
    values = {answer.failure: answer.nats_server.get_median_and_worst(figure).worst for answer in answers}
    worst = max(values.values(), key=figure_or_infinity)
    shown = format_metric_value(figure, worst)
    if shown == format_metric_value(figure, 0):
        return "none in the simulated failures"
    names = [name for name, value in values.items() if format_metric_value(figure, value) == shown]
    text = f"{'' if worst is None else 'up to '}{shown} in {_format_failure_names(names)}"
    others = [name for name in values if name not in names]
    if figure == "lost":
        seconds = max(
            figure_or_infinity(answer.nats_server.lost_seconds.worst) for answer in answers if answer.failure in names
        )
        text += f" ({seconds:.0f} s of publishing)" if worst and seconds >= 1 else ""
        if smaller := [name for name in others if values[name]]:
            return f"{text}; fewer in {_format_failure_names(smaller)}"
        return f"{text}; none in the other simulated failures" if others else text
    # The worst stall usually equals the assumed outage, so the most common failure is shown too.
    if figure.endswith("_seconds") and "kill" in others:
        text += f"; {format_metric_value(figure, values['kill'])} in kill"
    return text


def _format_failure_names(names: list[str]) -> str:
    if len(names) > _NAMES_MAX:
        names = [*names[: _NAMES_MAX - 1], format_count(len(names) - _NAMES_MAX + 1, "other failure")]
    return join_with_and(names)
