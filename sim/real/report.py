"""Builds a bug report about a real run, which the maintainers of the server can use without knowing refjs."""

import json
import re
from collections.abc import Iterable
from itertools import takewhile
from pathlib import Path
from typing import Final, final

import msgspec

from refjs.core.types.time_text import format_time
from refjs.core.types.units import MILLISECOND
from refjs.support.terminal import escape_control_chars
from refjs.support.wording import join_with_and
from sim.pictures.story import describe_real_run_steps
from sim.plans.plan import KnownFailure
from sim.real.causes import list_fault_kinds_and_features
from sim.real.final_state import END_OF_RUN
from sim.real.harms import Harm, find_harms
from sim.real.runner import RealRun
from sim.real.script import OMITTED, NotScriptableError, generate_reproduction_script
from sim.world.setup import Setup

_PROBLEM: Final = re.compile(r"\[(WRN|ERR|FTL)\]|^(panic|fatal error|\w+Error):")
_EXPECTED: Final = re.compile(
    r"(?i)plaintext passwords|\broute|\brid:|routing to be established|blocking snapshot|established contact"
)
"""Matches the warnings that the test set-up and every stopped peer cause."""
_LINES_PER_SERVER: Final = 12
_LINE_MAX: Final = 300


@final
class Report(msgspec.Struct, frozen=True):
    """The report on one harm. ``script`` is empty if the run cannot be written as a script."""

    harm: Harm
    known: KnownFailure | None
    body: str
    script: str

    def save(self, folder: Path, frequency: str = "The plan was played once.") -> None:
        """Write ``report.md`` and ``reproduce.py``."""
        known = [f"This matches a known failure (`{self.known.id}`): {self.known.title}"] if self.known else []
        text = "\n\n".join([f"# {self.harm.sentence}", *known, frequency, self.body])
        (folder / "report.md").write_text(f"{text}\n", encoding="utf-8")
        if self.script:
            (folder / "reproduce.py").write_text(self.script, encoding="utf-8")


def build_reports(real: RealRun) -> list[Report]:
    """Return a report for each harm of a run, with the worst first. The run's folder must still exist."""
    harms = find_harms(real.run.history, real.run.result)
    if not harms or real.folder is None:
        return []
    logs = {path.stem: _read_log_warnings_and_errors(path) for path in sorted(real.folder.glob("n*.log"))}
    config = _read_shared_config(real.folder / "n1.conf")
    known = real.run.plan.known_failure
    is_known = real.is_nats_server and known is not None and known.harms == tuple(each.sentence for each in harms)
    return [
        Report(harm, known if is_known else None, *_write_body_and_script(real, harm, logs, config)) for harm in harms
    ]


def _write_body_and_script(
    real: RealRun, harm: Harm, logs: dict[str, list[str]], config: dict[str, object]
) -> tuple[str, str]:
    plan, history = real.run.plan, real.run.history
    latency_ms = (plan.setup or Setup()).latency_ns / MILLISECOND
    violated = [each.property_id for each in real.run.result.verdicts if not each.ok]
    try:
        script = generate_reproduction_script(plan, history, harm, config)
        usage = "`reproduce.py` needs only Python and the server. Its first lines say how to run it."
        usage += " It omits some steps, which its comments name." if OMITTED in script else ""
    except NotScriptableError as error:
        script, usage = "", f"There is no standalone script, because {error}."
    sections = [
        (
            f"The run involved {join_with_and(sorted(list_fault_kinds_and_features(plan)) or ['no outage'])}. "
            "The first violation was:"
        ),
        _format_code_block([harm.example]),
        f"The run violated these properties of refjs's catalogue: {', '.join(violated)}.",
        "## Release and configuration",
        _format_code_block(f"{name}: {version}" for name, version in sorted(real.versions.items())),
        f"All servers ran on one machine, and a proxy delayed their traffic by {latency_ms:g} ms in each direction.",
        "Apart from names and addresses, each server had this configuration:",
        _format_code_block([json.dumps(config)]),
        "## Steps",
        f"Times are in seconds since {format_time(real.epoch_ns)}. Servers were killed with SIGKILL.",
        "During a partition, the proxy held back the traffic without closing the connections.",
        _format_code_block(describe_real_run_steps(history)),
        *(["The run also noted:", _format_code_block(real.notes)] if real.notes else []),
        "## Warnings and errors in the logs",
        f"Each server's last {_LINES_PER_SERVER} distinct messages are shown, except routine ones.",
        _format_code_block(f"{name}: {line}" for name, lines in logs.items() for line in lines[-_LINES_PER_SERVER:]),
        "## Reproduction",
        f"{usage} With refjs, use `refjs sim run --plan plan.yaml --start COMMAND`.",
    ]
    return "\n\n".join(sections), script


def _format_code_block(lines: Iterable[str]) -> str:
    """Return an indented Markdown code block, which no text from a server can end."""
    return "\n".join(f"    {escape_control_chars(part)}" for line in lines for part in line.splitlines()) or "(none)"


def _read_log_warnings_and_errors(log: Path) -> list[str]:
    """Return the first occurrence of each warning or error. Messages that differ only in numbers count as one."""
    first: dict[str, str] = {}
    with log.open(encoding="utf-8", errors="replace") as lines:
        for line in takewhile(lambda line: line != END_OF_RUN, lines):
            if _PROBLEM.search(line) and not _EXPECTED.search(line):
                text = line.strip().replace(f"{log.parent}/", "")[:_LINE_MAX]
                first.setdefault(re.sub(r"\d+", "", text), text)
    return list(first.values())


def _read_shared_config(path: Path) -> dict[str, object]:
    own = {"server_name", "listen", "http", "store_dir", "advertise", "routes"}
    config: dict[str, object] = json.loads(
        path.read_bytes(), object_hook=lambda block: {name: block[name] for name in block if name not in own}
    )
    return config
