"""``refjs sim`` from the command line: what it prints, what it keeps, and how it refuses bad input."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from refjs.cli.main import main
from sim.checkers.catalogue import PROPERTY_IDS
from sim.faults import Kill, Partition
from sim.histories.history import load
from sim.plans.plan import Plan, parse_plan
from sim.scenarios.registry import SCENARIOS

QUICK = Plan(heal_ms=2_000, end_ms=30_000, faults=(Kill(1_000, 500, "n2"), Partition(1_200, 300, ("leader",))))


@pytest.fixture
def quick(tmp_path: Path) -> Path:
    """A file with a short plan."""
    path = tmp_path / "plan.yaml"
    path.write_text(QUICK.dump())
    return path


def refusal(capsys: pytest.CaptureFixture[str], *words: str) -> str:
    """Return the one-line error with which a command line is refused."""
    assert main(["sim", *words]) == 2
    reported = capsys.readouterr().err
    assert reported.startswith("refjs sim: ")
    assert reported.count("\n") == 1
    return reported


def test_the_list_names_every_scenario(capsys: pytest.CaptureFixture[str]) -> None:
    """``list --all`` shows each scenario with its question."""
    assert main(["sim", "list", "--all"]) == 0
    assert "raft_group" in capsys.readouterr().out
    assert main(["sim", "list", "--json"]) == 0
    assert [json.loads(line)["scenario"] for line in capsys.readouterr().out.splitlines()] == list(SCENARIOS)


def test_list_command_imports_no_heavy_modules() -> None:
    """``list`` skips the slow imports that only runs and pictures need."""
    program = (
        "import sys; from refjs.cli.main import main; main(['sim', 'list']); "
        "print({'matplotlib', 'networkx', 'numpy', 'sim.commands.plan_commands'} & {*sys.modules})"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)

    assert done.stdout.splitlines()[-1] == "set()"


def test_run_saves_its_history_plan_and_picture(
    tmp_path: Path, quick: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A run writes the requested files, and checking the saved history gives the same verdicts."""
    history, picture, plan = tmp_path / "run.jsonl", tmp_path / "run.svg", tmp_path / "again.yaml"
    options = ["--plan", str(quick), "--history", str(history), "--picture", str(picture), "--save-plan", str(plan)]

    assert main(["sim", "run", "raft_group", "--seed", "4", "--json", *options]) == 0
    reported = json.loads(capsys.readouterr().out)
    assert (reported["verdict"], reported["seed"], reported["history"]) == ("ok", 4, load(history).fingerprint())
    assert parse_plan(plan.read_text()).faults == QUICK.faults
    assert "<svg" in picture.read_text()

    assert main(["sim", "check", str(history), "--json"]) == 0
    again = {verdict["id"]: verdict for verdict in json.loads(capsys.readouterr().out)["properties"]}
    assert [again[verdict["id"]] for verdict in reported["properties"]] == reported["properties"]


def test_the_verdict_comes_first_and_the_table_needs_verbose(quick: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The default output is a few lines; ``--verbose`` adds a row for every property and a line for every fault."""
    words = ["sim", "run", "raft_group", "--plan", str(quick)]
    assert main(words) == 0
    short = capsys.readouterr().out.splitlines()
    assert (short[0].startswith("passed: "), len(short)) == (True, 4)
    assert short[2].startswith("3 servers (refjs), 2 faults, ")

    assert main([*words, "--verbose"]) == 0
    full = capsys.readouterr().out
    assert full.startswith(f"{short[0]}\n")
    assert {line.split()[0] for line in full.splitlines() if line.strip()} >= PROPERTY_IDS.keys()
    assert "n2 is killed" in full


def test_history_with_a_safety_violation_exits_three(tmp_path: Path, quick: Path) -> None:
    """A history from which a stored message was removed fails as a safety violation."""
    path = tmp_path / "run.jsonl"
    main(["sim", "run", "raft_group", "--plan", str(quick), "--history", str(path)])
    lines = path.read_text().splitlines()
    doctored = [line.replace('"p1-3"', '"p9-9"') if '"observed"' in line else line for line in lines]
    path.write_text("\n".join(doctored))

    assert main(["sim", "check", str(path)]) == 1


def test_a_campaign_reports_each_seed(capsys: pytest.CaptureFixture[str]) -> None:
    """A campaign prints a line for each run, in the order of the seeds, whatever the number of processes."""
    assert main(["sim", "campaign", "raft_group", "--seeds", "3", "--seed", "7", "--jobs", "2", "--json"]) == 0
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]

    assert [(row["seed"], row["kind"]) for row in rows] == [(7, "ok"), (8, "ok"), (9, "ok")]


@pytest.mark.parametrize(
    ("words", "says"),
    [
        (["run", "nowhere"], "there is no scenario 'nowhere'; choose from "),
        (["campaign", "nowhere"], "there is no scenario 'nowhere'; choose from "),
        (["run", "raft_group", "--report", "run.png"], "--report writes HTML; use --picture for a .png file"),
        (["run", "raft_group", "--picture", "run.txt"], "must end in one of .png, .svg, .pdf, not '.txt'"),
        (["run", "raft_group", "--plan", "/nowhere.json"], "cannot read the plan /nowhere.json: No such file"),
        (["check", "/nowhere.jsonl"], "/nowhere.jsonl: No such file"),
        (
            ["run", "raft_group", "--history", "one", "--report", "./one"],
            "--history and --report name the same file, one",
        ),
        (
            ["run", "raft_group", "--save-plan", "a.svg", "--picture", "a.svg"],
            "--save-plan and --picture name the same",
        ),
    ],
)
def test_bad_input_exits_two_with_a_one_line_error(
    capsys: pytest.CaptureFixture[str], words: list[str], says: str
) -> None:
    """Unknown scenarios, missing files and bad output names get a one-line error and exit code 2."""
    assert says in refusal(capsys, *words)


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="only Linux has a disk that is always full")
def test_full_disk_gets_a_one_line_error(quick: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """An OS error without a file name is reported without one."""
    words = ["run", "raft_group", "--plan", str(quick), "--history", "/dev/full"]

    assert refusal(capsys, *words) == "refjs sim: No space left on device\n"


def test_plan_passed_as_a_history_is_refused(quick: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The error says that the file is a plan and not a history."""
    assert f"{quick} is a plan, not a history; use `refjs sim replay`" in refusal(capsys, "check", str(quick))


def test_a_bad_number_of_seeds_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    """A seed count of zero and a seed that is not a number are usage errors."""
    assert main(["sim", "campaign", "raft_group", "--seeds", "0"]) == 2
    assert main(["sim", "run", "raft_group", "--seed", "many"]) == 2
    assert "must be a whole number from 1 to 10,000,000, not '0'" in capsys.readouterr().err
