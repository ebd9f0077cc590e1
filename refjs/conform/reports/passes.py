"""Records what the passed vectors of a run received, which is evidence about the causes of the failed ones."""

from collections.abc import Iterator
from functools import cached_property
from typing import final

from refjs.conform.language.matching import Json, format_for_report
from refjs.conform.language.vector import Expect, Recv, Request, Vector
from refjs.conform.reports.settings import Setting, settings_used_by_steps
from refjs.conform.reports.vector_steps import as_trace_steps
from refjs.conform.running.run import IMITATION, Report, Verdict


@final
class Passes:
    """The passed vectors of a report. They are indexed on first use, because a run without failures needs no index."""

    def __init__(self, report: Report | None) -> None:
        outcomes = [] if report is None else report.outcomes
        self._vectors = [
            each.entry.vector for each in outcomes if each.verdict is Verdict.PASSED or each.reason == IMITATION
        ]
        self.ran = report is not None
        self.version = "" if report is None else report.profile.version
        """The version that the server reports."""

    def passed_vector_checked_token(self, token: str, kinds: frozenset[Setting] = frozenset()) -> bool:
        """Return whether a passed vector used all the setting ``kinds`` and checked ``token``.

        A token is a field name, an error code or a protocol line. An empty token matches every vector.
        """
        return any(kinds <= used for used in self._settings_by_token.get(token, ()))

    @cached_property
    def _settings_by_token(self) -> dict[str, set[frozenset[Setting]]]:
        index: dict[str, set[frozenset[Setting]]] = {}
        for vector in self._vectors:
            kinds = frozenset(each.kind for each in settings_used_by_steps(as_trace_steps(vector)))
            for token in {"", *_list_tokens_checked_by_vector(vector)}:
                index.setdefault(token, set()).add(kinds)
        return index


def _list_tokens_checked_by_vector(vector: Vector) -> Iterator[str]:
    for step in vector.flat_steps:
        if isinstance(step, Recv):
            yield format_for_report(step.line if step.text is None else step.text)
            yield format_for_report((step.text or "").removesuffix("\r\n"))
        messages = step.messages if isinstance(step, Expect) else [step.expect] if isinstance(step, Request) else []
        for message in messages:
            for name in ("subject", "reply", "status", "headers", "text", "json"):
                yield from _list_tokens_checked_by_pattern({name: getattr(message, name)})


def _list_tokens_checked_by_pattern(pattern: Json) -> Iterator[str]:
    if isinstance(pattern, list):
        for each in pattern:
            yield from _list_tokens_checked_by_pattern(each)
    elif isinstance(pattern, dict):
        for name, value in pattern.items():
            if isinstance(value, dict | list | str | int) and not (isinstance(value, dict) and "$absent" in value):
                yield str(value) if name in {"err_code", "status"} else name
                yield from _list_tokens_checked_by_pattern(value)
