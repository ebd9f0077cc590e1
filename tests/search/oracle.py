"""Lets nats-server judge new traces, by running ``refjs conform hunt --random-only``."""

import json
import shlex
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from refjs.conform.hunting.cases import Need, Part
from refjs.conform.hunting.supply import Supply
from refjs.conform.traces.trace import decode, encode
from tests.search.in_process import Outcome
from tests.search.pairs import Pairs, features_of

START = "{binary} -js -a 127.0.0.1 -p {{port}} -sd {{store}}"


def hunt(binary: Path, report: Path, seconds: float, *flags: str) -> dict[str, object] | None:
    """Run a hunt against servers that ``binary`` starts. Return its JSON report, or None if it wrote none."""
    report.unlink(missing_ok=True)  # An earlier search with the same seed may have left its report.
    start = START.format(binary=shlex.quote(str(binary)))
    command = [sys.executable, "-m", "refjs", "conform", "hunt", "--start", start, "--budget", f"{round(seconds)}s"]
    with subprocess.Popen([*command, "--json", report, *flags], stdout=subprocess.DEVNULL) as process:
        with suppress(KeyboardInterrupt):
            process.wait()
        process.terminate()  # An interrupted hunt still writes its report.
    return json.loads(report.read_text(encoding="utf-8")) if report.exists() else None


def search(binary: Path, seed: int, seconds: float, folder: Path) -> Outcome:
    """Hunt for ``seconds``, and save the trace of each deviation that is not a known bug."""
    flags = ("--random-only", "--seed", str(seed), "--html", str(folder / "oracle.html"))
    report = hunt(binary, folder / "oracle.json", seconds, *flags)
    if report is None:
        return Outcome("oracle", 0, Pairs(), [], "The hunt ended without a report.")
    failures = [each["sentence"] for each in report["internal_errors"]]
    for number, finding in enumerate(report["deviations"]):
        path = folder / f"oracle-{number}.json"
        if finding["trace"] is not None:
            path.write_text(encode(decode(json.dumps(finding["trace"]))), encoding="utf-8")
        failures.append(f"{path if finding['trace'] else finding['id']}: {finding['sentence']}")
    pairs, searches = Pairs(), report["random_traces"]
    for each in searches:  # The same seed gives the same traces again.
        cases = Supply(Need[each["need"]], seed, part=Part[each["part"]])
        for case, _ in zip(cases, range(each["count"]), strict=False):
            pairs.add(features_of(case.trace))
    return Outcome("oracle", sum(each["count"] for each in searches), pairs, failures)
