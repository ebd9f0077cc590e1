"""``make lists``: write the look-up pages in docs/lists from their sources."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from inspect import cleandoc
from typing import Final, Literal, get_args

import msgspec

from sim.commands.plan_page import update_generated_block
from sim.histories.records import Record
from sim.scenarios.registry import SCENARIOS
from tests.tools.tidy import ROOT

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
    """Return the page about the bugs of nats-server, with the worst harm first."""
    page = """\
# Bugs of nats-server

`make lists` writes this page from [`nats-server-bugs.toml`](nats-server-bugs.toml). refjs does not reproduce these bugs. The maintainers of
nats-server have not confirmed them, and the grouping by harm is model-labelled.

*Seen on* names the releases on which a bug was observed. **Other releases may have it too.** [Findings in clusters](../study-failures/findings.md)
has scripts for eleven failures under faults. [Releases](../spec/releases.md) lists the bugs that later releases have fixed.

A bug with a *trace* can be played on your server. A trace with a restart needs `--start COMMAND` too.

```sh
jq -s 'map(select(.id == "partial-purge"))[0].trace' refjs/conform/hunting/known_differences.jsonl > trace.json
refjs conform trace trace.json --server nats://127.0.0.1:4222
```

`python tests/search/upstream_bugs.py PORT` reproduces several bugs of 2.15.4 with only the standard library. With `--crash`, it also tries to
crash that server. After a kill and a restart of the server, `--restarted` shows the bugs of recovery.
"""
    bugs = sorted(load_bugs(), key=lambda bug: "2.15.4" not in bug.seen)
    for harm, title in _HARMS.items():
        page += f"\n## {title}\n\n| Bug | Seen on | Trace |\n| --- | --- | --- |\n"
        for bug in (each for each in bugs if each.harm == harm):
            seen = ", ".join(bug.seen) + (" in a cluster" if bug.cluster else "")
            page += f"| {_join_lines(bug.text)} | {seen} | {_format_names(bug.traces)} |\n"
    return page


def format_differences() -> str:
    """Return the page of all intended differences, with the greatest impact first."""
    page = """\
# All differences from nats-server

`make lists` writes this page from [`differences.toml`](differences.toml). It lists each intended difference from nats-server 2.15.4.
[Differences from nats-server](../reference/divergences.md) has the few that most users notice. The grouping by impact is model-labelled.

IDs such as PRO-OPS-002 refer to the [rule catalogue](../spec/README.md). A trace is played like those of the
[bugs of nats-server](nats-server-bugs.md).
"""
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
    """Return the page that describes each record of a history by its docstring."""
    page = """\
# History records

`make lists` writes this page from [`records.py`](../../sim/histories/records.py). A [history](../study-failures/histories.md) has one
record per line. Required fields are in bold. `at` is the time of the record, and `since` is the time at which its request was sent.

| `type` | Fields | Meaning |
| --- | --- | --- |
"""
    for record in get_args(Record):
        fields = msgspec.structs.fields(record)
        names = ", ".join(f"**{each.encode_name}**" if each.required else each.encode_name for each in fields)
        meaning = _join_lines(cleandoc(record.__doc__)).replace("``", "`")
        for each in fields:
            meaning = meaning.replace(f"`{each.name}`", f"`{each.encode_name}`")
        page += f"| `{record.__struct_config__.tag}` | {names} | {meaning} |\n"
    return page


def format_scenarios() -> str:
    """Return the page that lists the simulator's scenarios."""
    page = """\
# Scenarios

`make lists` writes this page from the simulator's registry. Run a scenario with [`refjs sim run NAME`](../study-failures/README.md).

| Scenario | Servers | Question |
| --- | ---: | --- |
"""
    return page + "".join(
        f"| `{name}` | {each.setup.servers} | {each.question} |\n" for name, each in SCENARIOS.items()
    )


PAGES: Final[Mapping[str, Callable[[], str]]] = {
    "differences.md": format_differences,
    "history-records.md": format_history_records,
    "nats-server-bugs.md": format_bugs,
    "plans.md": lambda: update_generated_block((FOLDER / "plans.md").read_text(encoding="utf-8")),
    "scenarios.md": format_scenarios,
}

if __name__ == "__main__":
    for page_name, format_page in PAGES.items():
        (FOLDER / page_name).write_text(format_page(), encoding="utf-8")
