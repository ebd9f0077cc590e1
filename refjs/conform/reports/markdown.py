"""Renders a report as Markdown, for the summary of a CI job or a comment on a pull request."""

import re
from collections.abc import Iterator, Mapping
from typing import Final

from refjs.conform.deviation import Deviation
from refjs.conform.reports.harm import describe_finding, describe_harm
from refjs.conform.reports.judgement import Judgement
from refjs.conform.reports.report import describe_skipped_vectors
from refjs.conform.reports.scripts import Scripts
from refjs.conform.reports.severity import MEANINGS
from refjs.conform.reports.summary import describe_failure
from refjs.conform.reports.terminal import list_details
from refjs.conform.scorecard import escape_markdown
from refjs.support.wording import escape_non_printable, format_count

_DETAILS_MAX: Final = 600_000
"""The bytes for the details of all findings. GitHub discards a job summary above 1 MiB."""
_CODE: Final = re.compile(r"(`[^`]+`)")


def render_markdown_report(judged: Judgement, scripts: Mapping[str, Scripts]) -> str:
    """Return the scorecard, the verdict and the findings. ``scripts`` holds the reproductions by finding ID."""
    parts = [judged.card.as_markdown().rstrip()] if judged.card else [*map(escape_markdown, judged.describe_verdict())]
    parts += [escape_markdown(each["sentence"]) for each in judged.errors]
    parts += [f"### {format_count(len(judged.new), 'finding')}"] if judged.new else []
    room = _DETAILS_MAX
    for number, finding in enumerate(judged.new, 1):
        parts.append(f"#### {number}. {_format_sentence(describe_harm(finding))}")
        details = "\n\n".join(_format_details(finding, scripts.get(finding.id, Scripts())))
        size = len(details.encode(errors="replace"))
        parts.append(details if size <= room else "The HTML and JSON reports have the details.")
        room -= size if size <= room else 0
    skipped = describe_skipped_vectors(judged.verdicts) if judged.verdicts else ()
    lists = {
        "Changed lines that never ran": judged.lines_not_run,
        "Not seen again when run alone": [*map(describe_finding, judged.unconfirmed)],
        "Probable fixes": [*map(describe_finding, judged.fixes)],
        "Baseline entries that match nothing": judged.unmatched,
        "Not tried": [*(f"{each}." for each in skipped), *judged.untried],
    }
    for heading, lines in lists.items():
        parts += [f"### {heading}", "\n".join(f"- {_format_sentence(line)}" for line in lines)] if lines else []
    return "".join(f"{escape_non_printable(line)}\n" for line in "\n\n".join(parts).split("\n"))


def _format_details(finding: Deviation, scripts: Scripts) -> Iterator[str]:
    if describe_failure(finding) != describe_harm(finding):
        yield _format_sentence(describe_failure(finding))
    items = [f"- **ID:** {escape_markdown(finding.id)} ({MEANINGS[finding.severity]})"]
    for label, lines in list_details(finding, verbose=True):
        if label == "steps" and lines:
            items += ["- **steps:**", *(f"  {_format_sentence(line)}" for line in lines)]
        elif label != "log":
            items += [f"- **{label}:** {_format_sentence(line)}" for line in lines]
    yield "\n".join(items)
    blocks = (
        ("The server's output", "text", finding.log.expandtabs(4)),
        ("Reproduce it with the nats command", "sh", scripts.commands),
        ("Reproduce it with refjs", "python", scripts.reproduction),
    )
    for title, language, text in blocks:
        if text:
            fence = "`" * max([2, *map(len, re.findall("`+", text))]) + "`"
            yield f"<details><summary>{title}</summary>\n\n{fence}{language}\n{text.rstrip()}\n{fence}\n\n</details>"


def _format_sentence(text: str) -> str:
    """Escape a sentence, and keep its parts between single backticks as code."""
    parts = [text] if "``" in text else _CODE.split(text)
    return "".join(escape_non_printable(part) if odd % 2 else escape_markdown(part) for odd, part in enumerate(parts))
