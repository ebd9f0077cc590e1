"""Writes the result of an examination for Nagios and for Prometheus. A function returns the text and an exit code."""

from collections import Counter
from collections.abc import Mapping
from typing import Final

from refjs.explain.live.examination import STATUSES, UNKNOWN, Report, UsageError
from refjs.explain.live.reader import UnreachableError
from refjs.explain_rules.answer import QuestionError
from refjs.explain_rules.causes import Severity
from refjs.support.terminal import escape_control_chars

_WRONG_USAGE: Final = 2
_NAGIOS_BYTES_MAX: Final = 4096
"""Nagios reads no more of a plugin's output than this."""
_SUMMARY_MAX: Final = 300
_LEVELS: Final = (Severity.CRITICAL, Severity.WARNING)


def format_for_nagios(outcome: Report | Exception, seconds: float) -> tuple[str, int]:
    """Return a plugin's output: the status and the first cause, performance data after a bar, and then the details."""
    if not isinstance(outcome, Report):
        exit_code = int(Severity.CRITICAL) if isinstance(outcome, UnreachableError) else UNKNOWN
        return f"JETSTREAM {STATUSES[exit_code].upper()} - {_remove_bars(str(outcome))}\n", exit_code
    reasons = outcome.answer.reasons
    summary = next(iter([*(each.text for each in reasons), *(outcome.unseen if outcome.exit_code else ())]), "")
    summary = _remove_bars(summary or f"Nothing is unusual in {outcome.scope}.")[:_SUMMARY_MAX]
    counts = Counter(each.severity for each in reasons)
    others = sum(counts[each] for each in _LEVELS) - 1
    data = [f"{each.name.lower()}={counts[each]};;;0" for each in _LEVELS]
    data += [f"streams={outcome.streams};;;0", f"consumers={outcome.consumers};;;0"] if outcome.scope else []
    text = f"JETSTREAM {STATUSES[outcome.exit_code].upper()} - {summary}{f' ({others:,} more)' if others > 0 else ''}"
    text += f" | {' '.join(data)} time={seconds:.3f}s;;;0\n"
    for line in filter(None, str(outcome).split("\n")[bool(outcome.scope) :]):
        # A command that is cut off or has lost a bar would be another command.
        if len((longer := f"{text}{_remove_bars(line)}\n").encode()) > _NAGIOS_BYTES_MAX:
            break
        text = text if "|" in line and line.startswith("  Command:") else longer
    return text, outcome.exit_code


def _remove_bars(text: str) -> str:
    """Return text for one line of a plugin's output, where a bar would start the performance data."""
    return escape_control_chars(text).replace("|", r"\x7c")


def format_for_prometheus(
    outcome: Report | Exception, seconds: float, target: Mapping[str, str] | None = None
) -> tuple[str, int]:
    """Return metrics in the text format. The exit code is 0 whatever they say, so that a collector publishes them.

    Every sample has the account and the labels of ``target``, because a collector drops one of two equal series.
    """
    if isinstance(outcome, UsageError):
        return "", _WRONG_USAGE
    report = outcome if isinstance(outcome, Report) else None
    common = {"account": report.account if report else "", **(target or {})}

    def label(**labels: str) -> str:
        return _format_labels(**common, **labels)

    status = UNKNOWN if report is None else report.exit_code
    is_up = report is not None or isinstance(outcome, QuestionError)
    text = _format_gauge("up", "Whether the server accepted the connection.", {label(): int(is_up)})
    statuses = {label(status=name): int(code == status) for code, name in enumerate(STATUSES)}
    text += _format_gauge("status", "The verdict of the examination.", statuses)
    text += _format_gauge("duration_seconds", "The duration of the examination.", {label(): round(seconds, 3)})
    problems = [each for each in report.answer.reasons if each.severity] if report else []
    counts = {label(severity=level.name.lower()): sum(each.severity is level for each in problems) for level in _LEVELS}
    counts[label(severity="unknown")] = int(status == UNKNOWN or (report is not None and report.is_partial))
    about = "The number of problems, without their effects. An incomplete examination is one of unknown severity."
    text += _format_gauge("problems", about, counts)
    if report is None:
        return text, 0
    details = Counter(
        label(
            cause=each.cause,
            severity=each.severity.name.lower(),
            stream=each.stream,
            consumer=each.consumer,
            affected_servers=",".join(each.servers),
        )
        for each in problems
    )
    text += _format_gauge("problem", "The problems, by their cause and their place.", dict(details))
    text += _format_gauge("unseen", "The number of things that could not be read.", {label(): len(report.unseen)})
    if report.scope:
        text += _format_gauge("streams", "The number of examined streams.", {label(): report.streams})
        text += _format_gauge("consumers", "The number of examined consumers.", {label(): report.consumers})
    return text, 0


def _format_gauge(name: str, about: str, samples: dict[str, int] | dict[str, float]) -> str:
    name = f"refjs_explain_{name}"
    lines = [
        f"# HELP {name} {about}",
        f"# TYPE {name} gauge",
        *(f"{name}{key} {value}" for key, value in samples.items()),
    ]
    return "\n".join(lines) + "\n"


def _format_labels(**labels: str) -> str:
    escaped = {
        name: escape_control_chars(value).replace("\\", "\\\\").replace('"', '\\"') for name, value in labels.items()
    }
    listed = ",".join(f'{name}="{value}"' for name, value in escaped.items() if value)
    return listed and f"{{{listed}}}"
