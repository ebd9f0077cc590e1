"""Renders a report as a self-contained HTML page, from templates that escape every value.

Only the copy buttons need JavaScript. The filters are radio buttons, on which CSS rules act.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import Final

from jinja2 import Environment, FileSystemLoader, StrictUndefined
from markupsafe import Markup

from refjs.conform.deviation import Deviation, Severity
from refjs.conform.levels import level_of_deviation
from refjs.conform.reports.contrast import Kind, classify_deviation
from refjs.conform.reports.harm import describe_harm
from refjs.conform.reports.judgement import Judgement
from refjs.conform.reports.report import count_skipped_by_reason
from refjs.conform.reports.scripts import Scripts
from refjs.conform.reports.severity import MEANINGS
from refjs.conform.reports.summary import describe_failure
from refjs.conform.reports.terminal import list_details
from refjs.support.wording import capitalise_first_letter, escape_non_printable, format_count

_CAUSES: Final = {
    Kind.CLOSED: "closed connection",
    Kind.NO_ANSWER: "missing message",
    Kind.TOO_FEW: "missing message",
    Kind.TOO_MANY: "unexpected message",
    Kind.REFUSED: "valid request refused",
    Kind.ACCEPTED: "invalid request accepted",
    Kind.OTHER_ERROR: "wrong error",
    Kind.TIMING: "wrong time",
    Kind.VALUE: "wrong value",
    Kind.MISSING: "missing or extra field",
    Kind.FURTHER: "missing or extra field",
    Kind.ORDER: "wrong value",
}


def _cause_label(finding: Deviation) -> str:
    if finding.fatal or finding.missing:
        return "crash" if finding.fatal else "missing feature"
    return _CAUSES[classify_deviation(finding).kind]


def _level_label(finding: Deviation) -> str:
    return level_of_deviation(finding).value.replace("-", " ")


def _choose_report_section(finding: Deviation) -> str:
    return "security" if finding.severity is Severity.SECURITY else _level_label(finding)


_FILTERS: Final[Mapping[str, Callable[[Deviation], str]]] = {
    "level": _level_label,
    "severity": lambda finding: MEANINGS[finding.severity],
    "cause": _cause_label,
}


def render_html_report(judged: Judgement, scripts: Mapping[str, Scripts]) -> str:
    """Return the HTML page for a run. ``scripts`` holds the reproductions by finding ID."""
    others = {
        "Not seen again when run alone": judged.unconfirmed,
        "Differences that no official client acts on": judged.tolerated,
        "Probable fixes: what the control did wrong": judged.fixes,
        "Excused by the baseline": judged.excused,
        "Known differences between nats-server and refjs": judged.known,
    }
    sections = [
        (capitalise_first_letter(level), list(found)) for level, found in groupby(judged.new, _choose_report_section)
    ]
    sections += [(heading, list(found)) for heading, found in others.items() if found]
    findings = [each for _, found in sections for each in found]
    skipped = {} if judged.verdicts is None else count_skipped_by_reason(judged.verdicts.outcomes)
    untried = [f"{format_count(count, 'vector')} {label}." for label, count in skipped.items()]
    return render_page(
        "server.html",
        title=judged.target,
        card=judged.card,
        verdict=judged.verdict,
        summary=judged.describe_verdict(),
        judged=judged,
        sections=sections,
        filters={name: Counter(map(label, findings)) for name, label in _FILTERS.items() if len(findings) > 1},
        scripts=scripts,
        untried=[*untried, *judged.untried],
        meanings=MEANINGS,
        classes=lambda each: " ".join(f"{name}-{label(each).replace(' ', '-')}" for name, label in _FILTERS.items()),
        harm=describe_harm,
        comparison=describe_failure,
        details=partial(list_details, verbose=True),
        count=format_count,
    )


def render_page(template: str, **values: object) -> str:
    """Return the page that a file in ``page_templates`` describes."""
    environment = Environment(
        loader=FileSystemLoader(Path(__file__).with_name("page_templates")),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
    )
    environment.filters["code"] = _mark_inline_code
    lines = environment.get_template(template).render(values).split("\n")
    return "".join(f"{escape_non_printable(line)}\n" for line in lines)


def _mark_inline_code(text: str) -> Markup:
    """Show each part between backticks as code."""
    parts = text.split("`") if text.count("`") % 2 == 0 else [text]
    return Markup().join(Markup("<code>{}</code>").format(part) if odd % 2 else part for odd, part in enumerate(parts))
