"""``make lists``: write the look-up pages in docs/lists from their sources."""

import re
from collections.abc import Callable, Iterable, Mapping
from inspect import cleandoc
from typing import Final, Literal, get_args

import msgspec

from benchmarks.generated import put
from refjs.support import known_bugs
from refjs.support.release_names import ReleaseRange
from sim.histories.records import Record
from sim.scenarios.registry import INTERNAL_SCENARIOS, SCENARIOS
from tools.client_findings import format_client_findings
from tools.known_bugs import format_known_bugs
from tools.plan_page import update_generated_block
from tools.tidy import ROOT

FOLDER: Final = ROOT / "docs" / "lists"

_HARMS: Final = {
    "loss": "Messages, streams or consumers are lost",
    "wrong": "The wrong messages are stored or delivered",
    "outage": "Work stops, or a valid request fails",
    "minor": "Figures, advisories or settings are wrong",
}
_IMPACTS: Final = {
    "less": "refjs offers less",
    "visible": "A program can notice the difference",
    "detail": "Details",
}


class Bug(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A bug of nats-server that refjs does not reproduce."""

    harm: Literal["loss", "wrong", "outage", "minor"]
    seen: tuple[str, ...]
    text: str
    cluster: bool = False
    when: tuple[str, ...] = ()
    traces: tuple[str, ...] = ()


class Difference(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An intended difference between refjs and nats-server."""

    area: str
    impact: Literal["less", "visible", "detail"]
    text: str
    traces: tuple[str, ...] = ()


def load_bugs() -> list[Bug]:
    """Return the bugs of nats-server."""
    return msgspec.toml.decode((FOLDER / "nats-server-bugs.toml").read_bytes(), type=dict[str, list[Bug]])["bug"]


def load_differences() -> list[Difference]:
    """Return the intended differences."""
    source = (FOLDER / "differences.toml").read_bytes()
    return msgspec.toml.decode(source, type=dict[str, list[Difference]])["difference"]


def _join_lines(text: str) -> str:
    return " ".join(text.split())


def _format_names(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def format_bugs() -> str:
    """Return the tables of the bugs of nats-server, with the worst harm first."""
    page = ""
    bugs = sorted(load_bugs(), key=lambda bug: "2.15.4" not in bug.seen)
    for harm, title in _HARMS.items():
        page += f"\n## {title}\n\n| Bug | Seen on | Trace |\n| --- | --- | --- |\n"
        for bug in (each for each in bugs if each.harm == harm):
            seen = ", ".join(bug.seen) + (" in a cluster" if bug.cluster else "")
            page += f"| {_join_lines(bug.text)} | {seen} | {_format_names(bug.traces)} |\n"
    return page


def format_shipped_bugs() -> str:
    """Return the list that answers use. A bug that was seen on one release is assumed in all that lack a fix."""
    return format_known_bugs(
        known_bugs.ReleaseBug(
            re.sub(r" (refjs|To reproduce) .*", "", _join_lines(bug.text)),
            f"seen on {', '.join(bug.seen)}",
            (*conditions.split(),),
            ReleaseRange(),
        )
        for bug in load_bugs()
        for conditions in bug.when
    )


def format_differences() -> str:
    """Return all intended differences, with the greatest impact first."""
    page = ""
    differences = load_differences()
    for impact, title in _IMPACTS.items():
        page += f"\n## {title}\n"
        chosen = [each for each in differences if each.impact == impact]
        for area in dict.fromkeys(each.area for each in chosen):
            page += f"\n### {area}\n"
            for difference in (each for each in chosen if each.area == area):
                page += f"\n{difference.text.strip()}\n"
                page += f"Trace: {_format_names(difference.traces)}.\n" if difference.traces else ""
    return page


def format_history_records() -> str:
    """Return a table that describes each record of a history by its docstring."""
    page = "\n| `type` | Fields | Meaning |\n| --- | --- | --- |\n"
    for record in get_args(Record):
        fields = msgspec.structs.fields(record)
        names = ", ".join(f"**{each.encode_name}**" if each.required else each.encode_name for each in fields)
        meaning = _join_lines(cleandoc(record.__doc__)).replace("``", "`")
        for each in fields:
            meaning = meaning.replace(f"`{each.name}`", f"`{each.encode_name}`")
        page += f"| `{record.__struct_config__.tag}` | {names} | {meaning} |\n"
    return page


def format_scenarios() -> str:
    """Return the tables of the simulator's scenarios."""
    page = ""
    for is_internal, title in ((False, "Scenarios for studying failures"), (True, "Scenarios that test refjs itself")):
        page += f"\n## {title}\n\n| Scenario | Servers | Question |\n| --- | ---: | --- |\n"
        for name, scenario in SCENARIOS.items():
            if (name in INTERNAL_SCENARIOS) == is_internal:
                page += f"| `{name}` | {scenario.setup.servers} | {scenario.question} |\n"
    return page


PAGES: Final[Mapping[str, Callable[[str], str]]] = {
    "client-findings.md": lambda text: put(text, "list", format_client_findings()),
    "differences.md": lambda text: put(text, "list", format_differences()),
    "history-records.md": lambda text: put(text, "list", format_history_records()),
    "nats-server-bugs.md": lambda text: put(text, "list", format_bugs()),
    "plans.md": update_generated_block,
    "scenarios.md": lambda text: put(text, "list", format_scenarios()),
}
"""For each page, a function that takes its text and returns it with a current list."""

if __name__ == "__main__":
    known_bugs.RECORD.write_text(format_shipped_bugs(), encoding="utf-8")
    for page_name, update_page in PAGES.items():
        path = FOLDER / page_name
        path.write_text(update_page(path.read_text(encoding="utf-8")), encoding="utf-8")
