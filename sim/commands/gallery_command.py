"""``refjs sim gallery``: what others found in released servers, reproduced and checked against refjs."""

from __future__ import annotations

from argparse import Namespace
from typing import Final

import msgspec
from rich.table import Table
from rich.text import Text

from refjs.terminal import Progress, make_console
from sim.bad_input import BadInputError
from sim.checkers.verdict import Exit
from sim.commands.plan_commands import with_result
from sim.scenarios.findings import FINDINGS
from sim.scenarios.gallery import Exhibit, show

AS_EXPECTED: Final = {True: Text("as expected", style="green"), False: Text("not as expected", style="bold red")}


def show_gallery(args: Namespace) -> int:
    """Run the findings that were asked for, and show what the judges say of each."""
    unknown = [name for name in args.finding if name not in {finding.name for finding in FINDINGS}]
    if unknown:
        there = ", ".join(finding.name for finding in FINDINGS)
        raise UnknownFindingError(f"unknown finding {unknown[0]!r}; choose from {there}")
    chosen = [finding for finding in FINDINGS if not args.finding or finding.name in args.finding]
    exhibits: list[Exhibit] = []
    with Progress("reproducing", len(chosen), unit="findings") as progress:
        for finding in chosen:
            exhibits.append(show(finding))
            progress.advance()
    if args.json:
        for exhibit in exhibits:
            print(_as_json(exhibit))
    elif args.plans:
        for exhibit in exhibits:
            print(f"# {exhibit.finding.name}: {exhibit.finding.story}\n{with_result(exhibit.historic).dump()}")
    else:
        _tell(exhibits)
    return Exit.OK if all(exhibit.as_expected for exhibit in exhibits) else Exit.SAFETY


class UnknownFindingError(BadInputError):
    """There is no finding of that name; ``str(error)`` is one sentence that lists what there is."""


def _tell(exhibits: list[Exhibit]) -> None:
    """Print a table of which property each finding breaks, and below it what the judges say."""
    console = make_console()
    table = Table(box=None, pad_edge=False)
    for title in ("finding", "release", "expected", "found", "2.15", "refjs", ""):
        table.add_column(title)
    for exhibit in exhibits:
        finding = exhibit.finding
        found = finding.property_id if exhibit.evidence else "nothing"
        release = finding.profile.name.removeprefix("nats-")
        safe = exhibit.safe.judgement.kind.value
        newest = "same" if exhibit.is_open else "fixed"
        table.add_row(finding.name, release, finding.property_id, found, newest, safe, AS_EXPECTED[exhibit.as_expected])
    console.print(table)
    for exhibit in exhibits:
        finding = exhibit.finding
        console.print(Text.assemble(f"\n{finding.name}", f"  {finding.link}", style="bold"))
        console.print(f"  {finding.story}")
        console.print(f"  {exhibit.evidence or 'not reproduced'}", style="dim")


def _as_json(exhibit: Exhibit) -> str:
    finding = exhibit.finding
    record = {
        "finding": finding.name,
        "link": finding.link,
        "profile": finding.profile.name,
        "expected": {"profile": finding.property_id, "safe": "ok"},
        "evidence": exhibit.evidence,
        "open": exhibit.is_open,
        "safe": exhibit.safe.judgement.kind,
        "as_expected": exhibit.as_expected,
        "faults": len(finding.faults),
        "publishes": sum(publish.count for publish in finding.publishes),
        "cpu_seconds": round(exhibit.historic.cpu_seconds + exhibit.safe.cpu_seconds, 3),
    }
    return msgspec.json.encode(record).decode()
