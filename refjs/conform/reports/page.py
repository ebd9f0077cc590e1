"""Renders a report as a self-contained HTML page with light and dark themes and no JavaScript."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from html import escape
from pathlib import Path
from typing import Final

from refjs.conform.deviation import Deviation
from refjs.conform.matching import Json
from refjs.conform.report import areas_of, counted
from refjs.conform.reports import rules
from refjs.conform.reports.scripts import Scripts
from refjs.conform.reports.summary import identity, plain, sentence, title_of
from refjs.conform.run import Report, Verdict

_STYLE: Final = (Path(__file__).parent / "page.css").read_text(encoding="utf-8")
_LONGEST: Final = 4000


def as_page(
    deviations: Sequence[Deviation],
    excused: Mapping[str, str],
    scripts: Mapping[str, Scripts],
    target: str,
    verdicts: Report | None = None,
) -> str:
    """Return an HTML page that lists ``deviations`` in order.

    ``excused`` maps the IDs of accepted deviations to reasons, and ``scripts`` maps deviation IDs to reproduction
    scripts.
    """
    wrong = [each for each in deviations if not each.missing and identity(each) not in excused]
    missing = [each for each in deviations if each.missing]
    known = [each for each in deviations if not each.missing and identity(each) in excused]
    body = [
        f"<h1>{_text(target)}</h1>",
        f"<p class=lead>{_lead(wrong, missing, verdicts)}</p>",
        *(_article(number, each, scripts.get(identity(each))) for number, each in enumerate(wrong, 1)),
    ]
    if missing:
        body += ["<h2>Unsupported features</h2>", "<ul>", *(_missing(each) for each in missing), "</ul>"]
    if known:
        body += ["<h2>Excused by the baseline</h2>", "<ul>"]
        body += [f"<li>{_text(sentence(each))} <small>{_text(excused[identity(each)])}</small>" for each in known]
        body.append("</ul>")
    if verdicts is not None:
        body += ["<h2>Vectors</h2>", _table(verdicts)]
    head = f'<meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>{_text(target)}</title>'
    return f"<!doctype html>\n<html lang=en>{head}<style>{_STYLE}</style>\n<main>\n" + "\n".join(body) + "\n</main>\n"


def _lead(wrong: Sequence[Deviation], missing: Sequence[Deviation], verdicts: Report | None) -> str:
    text = f"{counted(len(wrong), 'deviation')} from nats-server's behaviour"
    text += ", most urgent first." if len(wrong) > 1 else "."
    if not wrong:
        text = "No deviations from nats-server's behaviour."
    if missing:
        text += f" The server lacks {counted(len(missing), 'feature')}."
    if verdicts is not None:
        text += f" {verdicts.count(Verdict.PASSED):,} of {counted(len(verdicts.outcomes), 'vector')} passed."
    return text


def _article(number: int, deviation: Deviation, scripts: Scripts | None) -> str:
    parts = [
        f"<details{' open' if number == 1 else ''}><summary><b>{number}.</b> {_text(sentence(deviation))}</summary>"
    ]
    parts += [f"<p class=rule><b>{_text(rule)}</b> {_text(rules.text_of(rule))}</p>" for rule in deviation.rules[:1]]
    if len(deviation.rules) > 1:
        parts.append(f"<p>Other rules that may be broken: {_text(', '.join(deviation.rules[1:3]))}.</p>")
    parts += [
        f"<dl><dt>expected<dd><pre>{_json(deviation.expected)}</pre>",
        f"<dt>got<dd><pre>{_json(deviation.came)}</pre></dl>",
        f"<p><small>{_text(_facts(deviation))}</small></p>",
    ]
    if scripts is not None:
        parts += _scripts(scripts)
    return "\n".join([*parts, "</details>"])


def _facts(deviation: Deviation) -> str:
    described = [identity(deviation), f"explains {counted(deviation.explains, 'failure')}"]
    if deviation.also:
        described.append(f"also differs: {', '.join(deviation.also)}")
    if deviation.title:
        described.append(f"test: {title_of(deviation)}")
    if deviation.needs:
        described.append(f"needs {deviation.needs}")
    if deviation.releases:
        described.append(f"nats-server {', '.join(deviation.releases)} had the same bug")
    return "; ".join(described)


def _scripts(scripts: Scripts) -> Iterator[str]:
    names = ("Protocol transcript", "Reproduction program for nats-py", "Vector for refjs conform run --file")
    for name, script in zip(names, (scripts.wire, scripts.program, scripts.vector), strict=True):
        if script:
            yield f"<details><summary>{name}</summary><pre>{_text(script, lines=True)}</pre></details>"


def _missing(deviation: Deviation) -> str:
    return f"<li>{_text(title_of(deviation))} <small>needed by {counted(deviation.explains, 'test')}</small>"


def _table(verdicts: Report) -> str:
    head = "".join(f"<th>{verdict.value}" for verdict in Verdict)
    rows = []
    for area in areas_of(verdicts):
        found = [each.verdict for each in verdicts.outcomes if each.entry.area == area]
        rows.append(f"<tr><th>{_text(area)}" + "".join(f"<td>{found.count(verdict) or ''}" for verdict in Verdict))
    return f"<table><tr><th>area{head}" + "\n".join(rows) + "</table>"


def _json(value: Json) -> str:
    text = value if isinstance(value, str) else json.dumps(value, indent=1, ensure_ascii=False)
    text = plain(text)
    return _text(text if len(text) <= _LONGEST else f"{text[:_LONGEST]}...", lines=True)


def _text(text: str, *, lines: bool = False) -> str:
    """Escape text for HTML, and show non-printable characters as escape sequences."""
    kept = "\n" if lines else ""
    seen = (each if each.isprintable() or each in kept else each.encode("unicode_escape").decode() for each in text)
    return escape("".join(seen))
