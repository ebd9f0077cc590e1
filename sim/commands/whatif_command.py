"""``refjs sim whatif``: predict what each kind of failure would do to the user's own configuration."""

import re
from argparse import Namespace
from pathlib import Path

import msgspec

from refjs.search.run import SearchRun
from refjs.support.exit_codes import Exit
from refjs.support.release_names import NEWEST, REFJS
from refjs.support.terminal import Progress, make_console
from sim.nats_server.builder import build_server, read_checkout_release
from sim.plans.plan import Plan
from sim.search.workers import open_workers
from sim.whatif.failures import Failure, list_failures
from sim.whatif.inputs import read_stream_settings
from sim.whatif.report import Report, Study
from sim.whatif.settings import BadSettingsError, Layout, Load, Server
from sim.whatif.site_layout import SiteOptions
from sim.whatif.text import print_method, print_report, print_summary
from sim.whatif.trials import run_seeded_case


def run_whatif(args: Namespace) -> int:
    """Simulate the failures for every stream in the files, and print the reports. A predicted loss is no error."""
    server = _choose_server(args.release, args.checkout)
    given = {
        "rate": args.rate,
        "work_ms": args.work_ms,
        "batch": args.batch,
        "down_ms": args.down and 1_000 * args.down,
    }
    load = Load(**{name: value for name, value in given.items() if value})
    layout = Layout(zone_latency_ms=args.zone_latency, region_latency_ms=args.region_latency)
    streams = read_stream_settings(args.files, args.servers, SiteOptions(args.site or (), layout), server.release)
    failures = _look_up_failures_by_name(args.failure, streams[0][0].layout)
    if server.release != REFJS:
        build_server(server.release, server.checkout)  # once, and before the progress of the runs is shown
    if args.plans:
        args.plans.mkdir(parents=True, exist_ok=True)
    reports: list[Report] = []
    with (
        SearchRun(),
        open_workers(run_seeded_case, args.jobs) as workers,
        Progress("simulating failures", unit="runs") as progress,
    ):
        stages: list[int] = []

        def planned(runs: int) -> None:
            stages.append(runs)
            progress.update(total=sum(stages))
            if runs and len(stages) > 1:
                progress.update(description="simulating failures and changed settings")

        seeds = range(args.seed, args.seed + args.seeds)
        study = Study(failures, load, server, seeds, workers, planned, progress.advance, includes_refjs=args.json)
        for settings, notes in streams:
            report, plans = study.run_trials_and_build_report(settings, notes)
            reports.append(report)
            if args.plans:
                _save_plans(args.plans, settings.stream, plans)
    if args.json:
        about = {"server": str(server), "release": server.release, "seeds": args.seeds, "load": load}
        print(msgspec.json.encode(about | {"streams": reports}).decode())
        return Exit.PASSED
    console = make_console()
    for report in reports:
        print_summary(console, report, server, load)
    for report in reports:
        print_report(console, report)
    print_method(console, server, load, args.seeds)
    return Exit.PASSED


def _choose_server(release: str | None, checkout: Path | None) -> Server:
    if checkout is None:
        return Server(release or NEWEST)
    if release:
        raise BadSettingsError("a checkout has its own release; remove --release or --checkout")
    folder = str(checkout.resolve())
    return Server(read_checkout_release(folder), folder)


def _look_up_failures_by_name(names: list[str] | None, layout: Layout) -> list[Failure]:
    known = list_failures(layout)
    for name in names or ():
        if name not in known:
            raise BadSettingsError(f"there is no failure {name!r}; choose from {', '.join(known)}")
    return [failure for name, failure in known.items() if not names or name in names]


def _save_plans(folder: Path, stream: str, plans: dict[str, Plan]) -> None:
    prefix = re.sub(r"[^\w-]", "_", stream)[:100]
    for failure, plan in plans.items():
        (folder / f"{prefix}-{failure}.yaml").write_text(plan.dump(), encoding="utf-8")
