"""Writes the folder of a run on real servers, with a bug report that needs no knowledge of refjs."""

import json
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from refjs.core.types.time_text import format_time
from refjs.core.types.units import MILLISECOND, Nanos
from refjs.support.terminal import escape_control_chars
from refjs.support.wording import join_with_and
from sim.commands.plan_commands import plan_with_result
from sim.deployments.real.fleet import END_OF_RUN
from sim.plans.conditions import list_fault_kinds_and_features
from sim.plans.plan import KnownFailure
from sim.report.story import describe_real_run_steps
from sim.scenarios.harms import Harm, find_harms
from sim.scenarios.scenario import Run
from sim.world.setup import Setup
from sim.world.world import EPOCH_NS

REPORT: Final = "report.md"
_PROBLEM: Final = re.compile(r"\[(WRN|ERR|FTL)\]|^(panic|fatal error|\w+Error):")
_EXPECTED: Final = re.compile(
    r"(?i)plaintext passwords|\broute|\brid:|routing to be established|blocking snapshot|established contact"
)
"""Matches the warnings that the test set-up and every stopped peer cause."""
_LINES_PER_SERVER: Final = 12
_LINE_MAX: Final = 300


def save_simulated_run(run: Run, folder: Path) -> None:
    """Write the plan, the history, the servers' logs and configurations, and the report of a run with ``real``."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "plan.yaml").write_text(plan_with_result(run).dump(), encoding="utf-8")
    run.history.save(folder / "history.jsonl")
    for name, content in run.files.items():
        (folder / name).write_bytes(content)
    write_bug_report(run, folder, [run.server], EPOCH_NS)


def find_known_failure(run: Run, harms: Iterable[Harm]) -> KnownFailure | None:
    """Return the failure that a plan names, if the run has shown the same kinds of harm."""
    known, kinds = run.plan.known_failure, [re.sub(r"\d[\d,]* .*", "", each.sentence) for each in harms]
    return known if known and kinds == [re.sub(r"\d[\d,]* .*", "", each) for each in known.harms] else None


def write_bug_report(run: Run, folder: Path, versions: Iterable[str], epoch_ns: Nanos) -> None:
    """Write ``REPORT`` on the worst harm of a run, if it has one."""
    if not (harms := find_harms(run.history, run.result)):
        return
    setup, logs = run.plan.setup or Setup(), {name: text for name, text in run.files.items() if name.endswith(".log")}
    conditions = join_with_and(sorted(list_fault_kinds_and_features(run.plan)) or ["no outage"])
    violated = ", ".join(each.property_id for each in run.result.verdicts if not each.ok)
    where = "in simulated time" if setup.real else "on one machine"
    problems = [f"{name[:-4]}: {line}" for name, log in logs.items() for line in _list_problems(log, folder)]
    again = "refjs sim replay plan.yaml" if setup.real else "refjs sim run --plan plan.yaml --start COMMAND"
    sections = [
        f"# {harms[0].sentence}",
        f"The run involved {conditions}. The first violation was:",
        _format_code_block([harms[0].example]),
        f"The run violated these properties of refjs's catalogue: {violated}.",
        "## Release and configuration",
        _format_code_block(versions),
        f"The servers ran {where}, with a latency of {setup.latency_ns / MILLISECOND:g} ms in each direction.",
        "Apart from names and addresses, each server had this configuration:",
        _format_code_block([json.dumps(_read_shared_config(run.files["n1.conf"]))]),
        "## Steps",
        f"Times are in seconds since {format_time(epoch_ns)}. Servers were killed with SIGKILL.",
        "A partition held back the traffic without closing the connections.",
        _format_code_block(describe_real_run_steps(run.history)),
        *(["The run also noted:", _format_code_block(run.notes)] if run.notes else []),
        "## Warnings and errors in the logs",
        f"Each server's last {_LINES_PER_SERVER} distinct messages are shown, except routine ones.",
        _format_code_block(problems),
        "## Reproduction",
        _format_code_block([again]),
    ]
    (folder / REPORT).write_text("\n\n".join(sections) + "\n", encoding="utf-8")


def _format_code_block(lines: Iterable[str]) -> str:
    """Return an indented Markdown code block, which no text from a server can end."""
    return "\n".join(f"    {escape_control_chars(part)}" for line in lines for part in line.splitlines()) or "(none)"


def _list_problems(log: bytes, folder: Path) -> list[str]:
    """Return the first occurrence of the last warnings and errors. Those that differ only in numbers count as one."""
    first: dict[str, str] = {}
    for line in log.partition(END_OF_RUN)[0].decode(errors="replace").splitlines():
        if _PROBLEM.search(line) and not _EXPECTED.search(line):
            text = line.strip().replace(f"{folder}/", "")[:_LINE_MAX]
            first.setdefault(re.sub(r"\d+", "", text), text)
    return list(first.values())[-_LINES_PER_SERVER:]


def _read_shared_config(text: bytes) -> object:
    own = {"server_name", "listen", "http", "store_dir", "advertise", "client_advertise", "routes"}
    return json.loads(text, object_hook=lambda block: {name: block[name] for name in block if name not in own})
