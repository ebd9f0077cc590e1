"""Renders a report as a self-contained HTML page with light and dark themes.

The page has no JavaScript. Its filters are radio buttons, and CSS rules hide the findings that do not match them.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from html import escape
from itertools import groupby
from pathlib import Path
from typing import Final

from refjs.conform.deviation import Deviation, Severity
from refjs.conform.levels import level_of_deviation
from refjs.conform.matching import Json
from refjs.conform.report import count_skipped_by_reason, format_count_with_noun
from refjs.conform.reports import rules
from refjs.conform.reports.contrast import Kind, classify_deviation
from refjs.conform.reports.judgement import Judgement
from refjs.conform.reports.scripts import Scripts
from refjs.conform.reports.severity import MEANINGS, ORDER
from refjs.conform.reports.steps import (
    capitalise_first_letter,
    describe_shared_settings,
    describe_steps_to_failure,
    plain,
)
from refjs.conform.reports.summary import describe_failure, failed_test_title
from refjs.conform.run import Verdict
from refjs.conform.scorecard import Scorecard

_STYLE: Final = (Path(__file__).parent / "page.css").read_text(encoding="utf-8")
_LONGEST: Final = 4000
_FAILURES_SHOWN: Final = 50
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
        "Excused by the baseline": judged.excused,
        "Known bugs of nats-server": judged.known,
    }
    sections = [
        (capitalise_first_letter(level), list(found)) for level, found in groupby(judged.new, _choose_report_section)
    ]
    sections += [(heading, list(found)) for heading, found in others.items() if found]
    findings = [each for _, found in sections for each in found]
    body = [
        f"<h1>{_escape_html(judged.target if judged.card is None else judged.card.server)}</h1>",
        f"<p class=lead>{_render_summary(judged)}</p>",
    ]
    body += [
        f"<p class=error>{_escape_html(each['sentence'])} The results are incomplete.</p>" for each in judged.errors
    ]
    if judged.card is not None:
        body += [render_scorecard(judged.card), *(f"<p>{_render_inline_code(note)}</p>" for note in judged.card.notes)]
    body += _render_filter_controls(findings) if len(findings) > 1 else ()
    for heading, found in sections:
        body.append(f"<section><h2>{heading}</h2>")
        body += (_render_finding(each, scripts.get(each.id), is_open=each is findings[0]) for each in found)
        body.append("</section>")
    body += _render_skipped_tests(judged)
    return wrap_in_html_document(judged.target, body, "".join(_render_filter_css(findings)))


def wrap_in_html_document(name: str, body: Sequence[str], more_style: str = "") -> str:
    """Return a complete page with the title ``name`` and the given HTML elements."""
    title = f"<title>{_escape_html(name)}</title>"
    head = f'<meta charset="utf-8"><meta name="viewport" content="width=device-width">{title}'
    style = f"<style>{_STYLE}{more_style}</style>"
    return f"<!doctype html>\n<html lang=en>{head}{style}\n<main>\n" + "\n".join(body) + "\n</main>\n"


def _render_summary(judged: Judgement) -> str:
    text = (
        f"{format_count_with_noun(len(judged.new), 'deviation')} from the expected behaviour."
        if judged.new
        else "No deviations."
    )
    if len(judged.new) > 1:
        text += " They are ordered by urgency, so fix the first one first."
    if judged.card is not None:
        text += f" {judged.card.score_sentence}"
    if judged.untried or (judged.verdicts is not None and judged.verdicts.count(Verdict.SKIPPED)):
        text += ' Some tests were <a href="#untried">not tried</a>.'
    return text


def _css_class(name: str, value: str) -> str:
    return f"{name}-{value.replace(' ', '-')}"


def _render_filter_controls(findings: Sequence[Deviation]) -> Iterator[str]:
    for name, value_of in _FILTERS.items():
        yield f"<fieldset><legend>{name}</legend><label><input type=radio name={name} checked> all</label>"
        ordered = sorted(findings, key=lambda each: ORDER[each.severity]) if name == "severity" else findings
        for value, count in Counter(map(value_of, ordered)).items():
            button = f"<input type=radio name={name} id={_css_class(name, value)}>"
            yield f"<label>{button} {value} <small>{count}</small></label>"
        yield "</fieldset>"


def _render_filter_css(findings: Sequence[Deviation]) -> Iterator[str]:
    """Yield the CSS rules that hide the findings, and the empty sections, that a selected filter excludes."""
    for chosen in dict.fromkeys(_css_class(name, value(each)) for name, value in _FILTERS.items() for each in findings):
        others = f".finding:not(.{chosen}), section:not(:has(.{chosen}))"
        yield f"main:has(#{chosen}:checked) :is({others}) {{ display: none }}\n"


def _render_finding(finding: Deviation, scripts: Scripts | None, *, is_open: bool) -> str:
    classes = " ".join(_css_class(name, value(finding)) for name, value in _FILTERS.items())
    label = f'<span class="tag {finding.severity.value}">{MEANINGS[finding.severity]}</span>'
    parts = [
        f'<details class="finding {classes}" id="{_escape_html(finding.id)}"{" open" if is_open else ""}>',
        f"<summary>{label} {_render_inline_code(describe_failure(finding))}</summary>",
    ]
    parts += ["<dl>", *(f"<dt>{name}<dd>{value}" for name, value in _render_details(finding)), "</dl>"]
    for rule in finding.rules[:1]:
        guess = " <small>(found by keyword search)</small>" if finding.guessed else ""
        parts.append(
            f"<p class=rule><b>{_escape_html(rule)}</b>{guess} {_render_inline_code(rules.rule_text(rule))}</p>"
        )
    parts += _render_additional_failures(finding) if len(finding.failures) > 1 else ()
    parts += () if scripts is None else _render_reproduction_scripts(scripts, finding)
    return "\n".join([*parts, f"<p><small>{_escape_html(_render_finding_metadata(finding))}</small></p></details>"])


def _render_details(finding: Deviation) -> Iterator[tuple[str, str]]:
    if finding.known:
        yield "known", _escape_html(finding.known)
    if finding.excused is not None:
        yield "baseline", _escape_html(finding.excused)
    if steps := describe_steps_to_failure(finding):
        yield "steps", f"<ol>{''.join(f'<li>{_render_inline_code(step)}' for step in steps)}</ol>"
    if settings := describe_shared_settings(finding):
        yield "settings", _escape_html(settings)
    if finding.fatal:
        yield (
            "server log" if finding.log else "error",
            f"<pre>{_escape_html(finding.log.expandtabs(4) or str(finding.came), lines=True)}</pre>",
        )
    elif not finding.missing:
        yield "expected", f"<pre>{_render_json(finding.expected)}</pre>"
        yield "got", f"<pre>{_render_json(finding.came)}</pre>"


def _render_additional_failures(finding: Deviation) -> Iterator[str]:
    others = finding.failures[1:]
    yield f"<details><summary>{format_count_with_noun(len(others), 'more failure')} with this cause</summary><ul>"
    for each in others[:_FAILURES_SHOWN]:
        known = "" if each.excused is None else "; in the baseline"
        why = _escape_html(f"{each.vector or 'trace'}: {each.evidence}{known}")
        yield f"<li>{_render_inline_code(describe_failure(each))} <small>{why}</small>"
    if len(others) > _FAILURES_SHOWN:
        yield f"<li>The JSON report lists the other {len(others) - _FAILURES_SHOWN:,}."
    yield "</ul></details>"


def _render_finding_metadata(finding: Deviation) -> str:
    facts = [f"ID {finding.id}", f"{format_count_with_noun(finding.explains, 'test')} failed"]
    if finding.title and not finding.missing:
        facts.append(f"test: {finding.vector} {failed_test_title(finding)}")
    if len(finding.rules) > 1:
        facts.append(f"other rules: {', '.join(finding.rules[1:])}")
    if finding.releases:
        facts.append(f"nats-server {', '.join(finding.releases)} fails the same vector")
    return "; ".join(facts)


def _render_reproduction_scripts(scripts: Scripts, finding: Deviation) -> Iterator[str]:
    state = {True: "confirmed on this server", False: "did not show the difference", None: "not run"}[
        finding.reproduced
    ]
    forms = {
        f"Reproduction program ({state})": scripts.reproduction,
        "Protocol transcript of a correct server": scripts.wire,
        "Vector for refjs conform run --file": scripts.vector,
        "The same steps with nats-py": scripts.program,
    }
    for name, script in forms.items():
        if script:
            yield f"<details><summary>{name}</summary><pre>{_escape_html(script, lines=True)}</pre></details>"


def _render_skipped_tests(judged: Judgement) -> Iterator[str]:
    skipped = {} if judged.verdicts is None else count_skipped_by_reason(judged.verdicts)
    lines = [
        *(f"{format_count_with_noun(count, 'vector')} {label}." for label, count in skipped.items()),
        *judged.untried,
    ]
    if lines:
        yield f"<h2 id=untried>Not tried</h2><ul>{''.join(f'<li>{_escape_html(line)}' for line in lines)}</ul>"


def render_scorecard(card: Scorecard) -> str:
    """Return the scorecard as an HTML table."""
    head = "<thead><tr><th>level<th>result<th>passed<th>failed<th>not run<th>findings</thead>"
    rows = (f"<tr class={_css_class('result', row.result)}><td>{'<td>'.join(row.cells)}" for row in card.rows)
    return f"<div class=scorecard><table>{head}{''.join(rows)}</table></div>"


def _render_json(value: Json) -> str:
    text = plain(value if isinstance(value, str) else json.dumps(value, indent=1, ensure_ascii=False))
    return _escape_html(text if len(text) <= _LONGEST else f"{text[:_LONGEST]}...", lines=True)


def _render_inline_code(text: str) -> str:
    """Escape text for HTML, and show each part between backticks as code."""
    parts = _escape_html(text).split("`")
    if len(parts) % 2 == 0:
        return _escape_html(text)
    return "".join(f"<code>{part}</code>" if number % 2 else part for number, part in enumerate(parts))


def _escape_html(text: str, *, lines: bool = False) -> str:
    """Escape text for HTML, and show non-printable characters as escape sequences."""
    kept = "\n" if lines else ""
    seen = (each if each.isprintable() or each in kept else each.encode("unicode_escape").decode() for each in text)
    return escape("".join(seen))
