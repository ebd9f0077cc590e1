"""``refjs sim explore --start``: search real clusters, and keep a folder with a report for each finding."""

import os
import re
import shutil
import sys
from argparse import Namespace
from dataclasses import replace
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from time import time_ns
from typing import Final, final

import msgspec

from refjs.core.types.release_behaviour import DEFAULT, RELEASES, ReleaseBehaviour, profile
from refjs.search.budget import Budget
from refjs.search.run import SearchRun
from refjs.search.verdict import Verdict
from refjs.search.workers import Pool, ProcessPool
from refjs.support.bad_input import BadInputError
from refjs.support.exit_codes import Exit
from refjs.support.terminal import Progress, escape_control_chars
from refjs.support.wording import format_count, join_with_and
from sim.checkers.verdict import SEVERITY
from sim.commands.real_coverage import describe_coverage, list_doubts
from sim.commands.verdict_table import judge_failure
from sim.limits import INT64_MAX
from sim.real.causes import list_fault_kinds_and_features
from sim.real.fleet import Installation
from sim.real.harms import HARM_TYPES
from sim.real.processes import parse_command
from sim.real.runner import parse_server_launch_options
from sim.real.search.findings import Finding
from sim.real.search.load import LoadGauge
from sim.real.search.scheduler import Play, Search, run_play
from sim.real.search.trials import Trial, detect_server_version

_CLUSTERS_PER_CORE: Final = 12
_CLUSTERS_MAX: Final = 48
_CLUSTERS_MIN: Final = 4
"""The number of clusters that run even on a busy machine. A play that the load delays is not counted."""
_FINAL_SHARE: Final = 0.2
"""The share of the time limit, at its end, in which replays take precedence over new plans."""
_SIMILAR_MAX: Final = 20
_OBSTACLES_MAX: Final = 20


def explore_real_servers(args: Namespace) -> int:
    """Search until a limit is reached or the user interrupts. Return the exit code of the worst confirmed finding."""
    for name in ("scenario", "scheduler"):
        if getattr(args, name):
            raise BadInputError(f"--{name} applies only to simulated servers; remove it or --start")
    if args.control is not None and args.upgrade_to:
        raise BadInputError("--control cannot be combined with --upgrade-to; remove one of them")
    installation = parse_server_launch_options(args.start, args.upgrade_to or "", args.config)
    control_command = None if args.control is None else parse_command(args.control, "--control")
    args.jobs = args.jobs or min(_CLUSTERS_MAX, _CLUSTERS_PER_CORE * (os.cpu_count() or 1))
    seed = time_ns() if args.seed is None else args.seed
    with SearchRun() as run, TemporaryDirectory(prefix="refjs-search-") as work:
        installation = replace(installation, folder=Path(work))
        control = None if control_command is None else replace(installation, start=control_command)
        servers = [detect_server_version(installation)]
        if installation.upgrade_to:
            detect_server_version(replace(installation, start=installation.upgrade_to))
        if control is not None:
            servers.append(_detect_control_version(control))
        oldest = min((_choose_profile(*each) for each in servers), key=lambda each: each.api_level)
        pool = ProcessPool(run_play, args.jobs)
        search, folders = Search(pool, installation, control, oldest, seed), _Folders(args.out)
        versions = " against the control ".join(version for version, _ in servers)
        _print_to_stderr(f"searching version {versions} with seed {seed}; reports appear in {args.out}")
        if installation.tuning.ignored:
            _print_to_stderr(f"these settings of {args.config} are not used: {', '.join(installation.tuning.ignored)}")
        with run.playing("exploring") as progress, pool:
            _run_search(args, search, pool, folders, progress)
        search.merge_duplicates()
        folders.sync_findings_to_disk(search.findings.all)
        for name, history in search.other_histories.items():
            (args.out / f"other-{name}.jsonl").write_bytes(history)
        doubts = list_doubts(search, args.runs)
        verdict = run.conclude(_judge_search(search, doubts), format_count(search.played, "plan"))
        verdict.print_headline(stderr=args.json)
        _print_findings(search, folders, as_json=args.json)
        _print_to_stderr(describe_coverage(search, has_control=control is not None))
    if verdict.code is Exit.INCONCLUSIVE:
        _print_to_stderr(f"The result is inconclusive. {' '.join(doubts)}")
    return verdict.code


def _judge_search(search: Search, doubts: list[str]) -> Verdict:
    """Return the verdict, which names the worst harm among the confirmed findings."""
    if harms := [each.report.harm for each in search.findings.all if each.is_confirmed]:
        worst = min(harms, key=lambda each: (SEVERITY.index(each.kind), list(HARM_TYPES).index(each.name)))
        return judge_failure(worst.kind, [worst.example.partition(":")[0]])._replace(code=Exit.FAILED)
    if doubts:
        return Verdict.inconclusive("no finding was confirmed, but too little was examined")
    return Verdict.passed(f"no finding was confirmed in {format_count(search.played, 'plan')}")


def _detect_control_version(control: Installation) -> tuple[str, bool]:
    try:
        return detect_server_version(control)
    except BadInputError as error:
        raise BadInputError(f"with the command of --control, {error}") from error


def _choose_profile(version: str, is_nats_server: bool) -> ReleaseBehaviour:  # noqa: FBT001 - the result of detect_server_version
    """Return the newest release whose features a server has. Another implementation is expected to have them all."""
    older = [each for each in RELEASES if _parse_version(each) <= _parse_version(version)]
    return profile(max(older or RELEASES[:1], key=_parse_version)) if is_nats_server else DEFAULT


def _parse_version(version: str) -> list[int]:
    return [int(each) for each in re.findall(r"\d{1,9}", version)]


def _run_search(
    args: Namespace, search: Search, pool: Pool[Play, Trial], folders: _Folders, progress: Progress
) -> None:
    """Add one cluster each second while the machine has room. Near the end, replays get all clusters."""
    budget, ending = Budget(args.budget), Budget(args.budget and args.budget * (1 - _FINAL_SHARE))
    gauge, second = LoadGauge(), Budget(0)

    def look_around() -> bool:
        nonlocal second
        if second.is_spent():
            second = Budget(1)
            most = args.jobs if gauge.can_start_another_cluster() else min(args.jobs, _CLUSTERS_MIN)
            pool.capacity = min(most, pool.pending + 1)
            search.merge_duplicates()
            folders.sync_findings_to_disk(search.findings.all)
            running = format_count(pool.pending, "cluster")
            progress.update(description=f"{_format_search_summary(search)}; {running} running")
        return budget.is_spent() or (not search.played and search.obstacles.total() >= _OBSTACLES_MAX)

    tasks = (search.play_new_plan() for _ in range(args.runs or INT64_MAX))
    search.loop.run(tasks, look_around, lambda: ending.is_spent() and search.loop.has_waiting_cases)


@final
class _Folders:
    """Keeps a folder for each finding up to date. The folders of earlier searches are left alone."""

    def __init__(self, out: Path) -> None:
        out.mkdir(parents=True, exist_ok=True)
        self.paths: dict[Finding, Path] = {}
        self._out = out
        self._written: dict[Finding, object] = {}

    def sync_findings_to_disk(self, findings: list[Finding]) -> None:
        """Write the findings that have changed, and delete those that were merged into another."""
        for finding in self.paths.keys() - findings:
            shutil.rmtree(self.paths.pop(finding), ignore_errors=True)
            self._written.pop(finding, None)
        for finding in findings:
            if finding not in self.paths:
                names = (self._out / f"{finding.harm}-{number}" for number in count(finding.number))
                self.paths[finding] = next(path for path in names if not path.exists())
            folder, state = self.paths[finding], (finding.trial, finding.describe_frequency(), finding.plans)
            if self._written.get(finding) != state:
                shutil.rmtree(folder, ignore_errors=True)
                folder.mkdir()
                for name, content in finding.trial.files.items():
                    (folder / name).write_bytes(content)
                for number, plan in enumerate(finding.similar[:_SIMILAR_MAX], 1):
                    (folder / f"similar-{number}.yaml").write_text(plan.dump(), encoding="utf-8")
                finding.report.save(folder, finding.describe_frequency())
                self._written[finding] = state


def _format_search_summary(search: Search) -> str:
    confirmed = sum(each.is_confirmed for each in search.findings.all)
    shared = sum(each.is_shared for each in search.findings.all)
    plays = f"{format_count(search.played, 'plan')} and {format_count(search.replayed, 'replay')}"
    summary = f"{plays}; {format_count(confirmed, 'finding')}"
    return f"{summary}, and {format_count(shared, 'failure')} that the control shares" if shared else summary


def _print_findings(search: Search, folders: _Folders, *, as_json: bool) -> None:
    for finding in sorted(search.findings.all, key=lambda each: (not each.is_confirmed, each.is_shared)):
        report, folder, conditions = (
            finding.report,
            folders.paths[finding],
            sorted(list_fault_kinds_and_features(finding.trial.plan)),
        )
        if as_json:
            print(msgspec.json.encode(_finding_as_dict(finding, folder) | {"conditions": conditions}).decode())
            continue
        status = "new" if finding.is_confirmed else "shared" if finding.is_shared else "unconfirmed"
        print(f"{status}: {report.harm.sentence}")
        print(f"  Seen in {format_count(finding.plans, 'plan')}, with {join_with_and(conditions or ['no outage'])}.")
        print(f"  {finding.describe_frequency()}")
        print(f"  {escape_control_chars(str(folder / 'report.md'))}")
    for obstacle, times in search.obstacles.most_common(5):
        _print_to_stderr(f"{format_count(times, 'play')} did not count, because {obstacle}")
    if search.other_violations:
        counts = ", ".join(f"{name} ({times})" for name, times in search.other_violations.most_common())
        _print_to_stderr(
            f"plans also violated these properties, which were not investigated (see other-*.jsonl): {counts}"
        )
    print(_format_search_summary(search), file=sys.stderr if as_json else sys.stdout)


def _finding_as_dict(finding: Finding, folder: Path) -> dict[str, object]:
    report, counts = finding.report, finding.counts
    return {
        "kind": report.harm.kind,
        "harm": finding.harm,
        "finding": report.harm.sentence,
        "known": None,  # Only a stored plan is known, and a search generates its plans.
        "counts": counts and {"candidate": counts.candidate, "control": counts.control, "rounds": counts.rounds},
        "shared": finding.is_shared,
        "confirmed": finding.is_confirmed,
        "shrunk": finding.is_shrunk,
        "plans": finding.plans,
        "replays": finding.replays,
        "script_runs": finding.script_runs,
        "plan": str(folder / "plan.yaml"),
        "report": str(folder / "report.md"),
    }


def _print_to_stderr(text: str) -> None:
    print(escape_control_chars(text), file=sys.stderr)
