"""``refjs sim gallery``: reproduce published bugs of nats-server releases, and check that refjs does not have them."""

from argparse import Namespace
from typing import Final

import msgspec
from rich.table import Table
from rich.text import Text

from refjs.support.bad_input import BadInputError
from refjs.support.exit_codes import Exit
from refjs.support.headline import print_headline
from refjs.support.terminal import Progress, make_console
from refjs.support.wording import format_count, join_with_and
from sim.checkers.headline import describe_harm
from sim.checkers.verdict import Kind
from sim.commands.plan_commands import plan_with_result
from sim.scenarios.findings import FINDINGS
from sim.scenarios.gallery import Reproduction, show
from sim.scenarios.real_gallery import REAL_FINDINGS, SEEDS_MAX, show_on_real_releases
from sim.search.shrinking import plan_size

AS_EXPECTED: Final = {True: Text("as expected", style="green"), False: Text("not as expected", style="bold red")}


def show_gallery(args: Namespace) -> int:
    """Reproduce the published bugs named on the command line, and show the checkers' result for each bug."""
    findings, reproduce = (REAL_FINDINGS, show_on_real_releases) if args.real else (FINDINGS, show)
    names = [finding.name for finding in findings]
    if unknown := [name for name in args.finding if name not in names]:
        what = "--real has no plan for the" if args.real else "unknown"
        raise UnknownFindingError(f"{what} finding {unknown[0]!r}; choose from {', '.join(names)}")
    chosen = [finding for finding in findings if not args.finding or finding.name in args.finding]
    reproductions: list[Reproduction] = []
    with Progress("reproducing", len(chosen), unit="findings") as progress:
        for finding in chosen:
            reproductions.append(reproduce(finding))
            progress.advance()
    if args.json:
        for shown in reproductions:
            print(_reproduction_to_json(shown))
    elif args.plans:
        for shown in reproductions:
            print(f"# {shown.finding.name}: {shown.finding.story}\n{plan_with_result(shown.historic).dump()}")
    else:
        _print_bug_reproductions(reproductions, is_real=args.real)
    return Exit.PASSED if all(shown.as_expected for shown in reproductions) else Exit.FAILED


class UnknownFindingError(BadInputError):
    """Raised if the gallery has no published bug with the given name. The error message lists the valid names."""


def _print_bug_reproductions(reproductions: list[Reproduction], *, is_real: bool) -> None:
    """Print a table of the property that each published bug violates, followed by the violation texts."""
    console = make_console()
    if unexpected := [shown.finding.name for shown in reproductions if not shown.as_expected]:
        print_headline(console, Kind.SAFETY, f"failed: {join_with_and(unexpected)} did not end as expected")
    else:
        bugs = format_count(len(reproductions), "published bug")
        where = "nats-server itself" if is_real else "imitations of nats-server"
        print_headline(console, Kind.OK, f"passed: {where} showed {bugs}, and refjs was not affected")
    table = Table(box=None, pad_edge=False)
    for title in ("finding", "release", "expected", "found", "2.15", "refjs", ""):
        table.add_column(title)
    for shown in reproductions:
        finding = shown.finding
        found = finding.property_id if shown.evidence else "nothing"
        release = finding.profile.release
        safe = shown.safe.result.kind.value
        newest = "same" if shown.is_open else f"not in {SEEDS_MAX} seeds" if is_real else "fixed"
        table.add_row(finding.name, release, finding.property_id, found, newest, safe, AS_EXPECTED[shown.as_expected])
    console.print(table)
    for shown in reproductions:
        finding = shown.finding
        console.print(Text.assemble(f"\n{finding.name}", f"  {finding.link}", style="bold"))
        console.print(f"  {finding.story}")
        if shown.evidence:
            console.print(f"  Harm: {describe_harm([finding.property_id])}.")
        console.print(f"  {shown.evidence or 'not reproduced'}", style="dim")


def _reproduction_to_json(shown: Reproduction) -> str:
    finding, (faults, publishes, _, _) = shown.finding, plan_size(shown.historic.plan)
    record = {
        "finding": finding.name,
        "link": finding.link,
        "release": finding.profile.release,
        "server": shown.historic.server,
        "expected": {"release": finding.property_id, "safe": "ok"},
        "evidence": shown.evidence,
        "open": shown.is_open,
        "safe": shown.safe.result.kind,
        "as_expected": shown.as_expected,
        "faults": faults,
        "publishes": publishes,
        "cpu_seconds": round(shown.historic.cpu_seconds + shown.safe.cpu_seconds, 3),
    }
    return msgspec.json.encode(record).decode()
