"""Every command spells the shared concepts in the same way."""

import argparse
import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from refjs.cli.main import main
from refjs.search.budget import Budget
from tests.cli.parsers import PARSERS
from tools.tidy import ROOT

FORMER: Final = {"--first", "--against", "--url", "--restarts", "--nats-server", "--as", "--profile", "--minutes"}
METAVARS: Final = {
    "--budget": "TIME",
    "--seed": "N",
    "--seeds": "N",
    "--server": "URL",
    "--start": "COMMAND",
    "--release": "RELEASE",
}
OTHER_CONCEPTS: Final = {
    ("ctl create", "--start"),  # the time at which the clock starts
    ("ctl reset", "--start"),
    ("explain", "--monitor"),  # further URLs of the same server
    ("explain", "--system"),
    ("sim explore", "--upgrade-to"),  # a second release beside --release
}
SEARCHES: Final = {"conform hunt", "conform trace", "conform client", "sim explore", "sim campaign", "sim app"}


def list_shown_options() -> Iterator[tuple[str, str, argparse.Action]]:
    for name, parser in PARSERS.items():
        for action in parser._actions:
            flag = action.option_strings[-1] if action.option_strings else ""
            if flag and action.help != argparse.SUPPRESS and (name, flag) not in OTHER_CONCEPTS:
                yield name, flag, action


def parse(line: str) -> dict[str, object]:
    return vars(PARSERS[""].parse_args(shlex.split(line)))


def test_no_command_shows_another_spelling_of_a_shared_concept() -> None:
    """Only the shared flags take a URL, a release or a seed, and ``--json`` never needs a value."""
    for name, flag, action in list_shown_options():
        assert flag not in FORMER, name
        if action.metavar in ("URL", "RELEASE", "TIME", "SEED"):
            assert METAVARS.get(flag) == action.metavar, (name, flag)
        if flag in METAVARS and not (name.startswith("ctl ") and flag == "--seed"):  # a field of the control API
            assert str(action.metavar).endswith(METAVARS[flag]), (name, flag)
        assert ("-s" in action.option_strings) == (flag == "--server"), (name, flag)
        assert flag != "--json" or action.nargs in (0, "?"), name
    assert {name for name, flag, _ in list_shown_options() if flag == "--budget"} == SEARCHES


def test_only_the_shared_module_defines_the_shared_flags() -> None:
    """No command adds a shared flag by itself."""
    flags = "|".join([*METAVARS, "--json"])
    folders = [ROOT / "refjs", ROOT / "sim" / "commands", ROOT / "models"]
    paths = [path for folder in folders for path in folder.rglob("*.py") if path.name != "vocabulary.py"]
    pattern = re.compile(rf'add(_argument)?\(\s*("-s", )?"({flags})"')
    assert [path for path in paths if pattern.search(path.read_text("utf-8"))] == []


def test_help_of_every_command_has_exit_codes_and_no_former_spelling() -> None:
    """Each command that runs something lists its exit codes, and no help text mentions an earlier spelling."""
    for name, parser in PARSERS.items():
        text = parser.format_help()
        assert name in ("", "sim", "conform") or "exit codes:" in text.lower(), name
        assert {flag for flag in re.findall(r"--[\w-]+", text) if (name, flag) not in OTHER_CONCEPTS}.isdisjoint(FORMER)
        assert "other commands" not in text, f"a subcommand of {name} belongs to no task"
        for example in re.findall(r"^  refjs ([^<\n]+)$", text, re.MULTILINE):
            parse(example)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("sim campaign chaos --release nats-2.12.8", "sim campaign chaos --release 2.12"),
        ("sim app a.py --release nats-2.15", "sim app a.py --release 2.15.4"),
        ("sim run chaos --release nats-2.10.26", "sim run chaos --release 2.10"),
        ("sim explore --budget 90m", "sim explore --budget 1h30m"),
        ("conform run nats://h --release 2.12.1", "conform run -s nats://h --release nats-2.12.1"),
        ("conform run nats://h --json -", "conform run --json nats://h"),
        ("conform hunt nats://h --release 2.12", "conform hunt --server nats://h --release v2.12"),
        ("explain nats://h", "explain -s nats://h"),
        ("oracle --release 2.12.8", "oracle --release nats-2.12.8"),
        ("ctl -s nats://h --server s1 status", "ctl --server nats://h status --server s1"),
        ("ctl create --release nats-2.15", "ctl create --release 2.15"),
    ],
)
def test_two_ways_to_write_a_value_mean_the_same(one: str, other: str) -> None:
    """Both command lines give the same arguments."""
    assert parse(one) == parse(other)


def test_no_command_accepts_an_abbreviation_or_has_a_hidden_option() -> None:
    """An option has only the spelling that the help shows, so a new option cannot change a command line's meaning."""
    for name, parser in PARSERS.items():
        assert not (name and parser.allow_abbrev), name
        assert [action.dest for action in parser._actions if action.help == argparse.SUPPRESS] == [], name


def test_ctl_tells_the_id_of_a_test_server_from_a_url() -> None:
    """``--server`` sets the ID or the URL, depending on its value."""
    assert parse("ctl status --server s1").items() >= {"server": "s1"}.items()
    assert parse("ctl status --server 127.0.0.1:4333").items() >= {"url": "127.0.0.1:4333"}.items()


@pytest.mark.parametrize("command", ["sim run chaos", "sim whatif", "sim app a.py", "conform run in-process", "oracle"])
def test_every_command_takes_the_same_releases(command: str, capsys: pytest.CaptureFixture[str]) -> None:
    """Any release from 2.10 on is accepted, and an older one gets one sentence with the valid values."""
    given = {"2.12.8": "2.12.8", "2.14": "2.14.6", "2.10.0": "2.10.0", "v3.1": "3.1.0", "refjs": "refjs"}

    assert {text: parse(f"{command} --release {text}")["release"] for text in given} == given
    assert main([*command.split(), "--release", "2.9.25"]) == 2
    assert "there is no release '2.9.25'; use a nats-server release from 2.10 on" in capsys.readouterr().err


@pytest.mark.parametrize(
    "line",
    [
        "conform run in-process --vector STR-DUP-* --json",
        "conform run --list --vector STR-DUP-* --json",
        "conform compare -s a=in-process -s b=in-process --vector STR-DUP-* --json",
        "conform client --list --json",
    ],
)
def test_json_alone_prints_only_json(
    line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Standard output is one JSON value, and no file is written."""
    monkeypatch.chdir(tmp_path)
    assert main(line.split()) == 0
    assert json.loads(capsys.readouterr().out)
    assert list(tmp_path.iterdir()) == []


def test_budget_accepts_only_durations_with_units() -> None:
    """A budget is written in days, hours, minutes and seconds. Any other text is refused."""
    budgets = [parse(f"sim explore --budget {text}")["budget"] for text in ("90s", "10m", "1h", "1h30m5s", "7d")]
    assert budgets == [90, 600, 3600, 5405, 604800]
    for text in ("''", "10", "m", "10x"):
        with pytest.raises(SystemExit):
            parse(f"sim explore --budget {text}")


def test_spent_budget_admits_only_the_first_item() -> None:
    """A search always examines one item, and no more once its time is up."""
    spent = Budget(0)
    assert (list(spent.limit("abc")), list(spent.limit("de"))) == (["a"], [])
    assert list(Budget(60).limit("abc")) == list(Budget().limit("abc")) == ["a", "b", "c"]


def test_budget_ends_a_campaign_without_a_seed_count(capsys: pytest.CaptureFixture[str]) -> None:
    """A spent budget stops the campaign after its first seed."""
    assert main(["sim", "campaign", "raft_group", "--budget", "0s", "--seed", "5", "--jobs", "1", "--json"]) == 0
    assert [json.loads(line)["seed"] for line in capsys.readouterr().out.splitlines()] == [5]


def test_budget_ends_the_search_of_an_application(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The result counts the seeds that ran, and not those that were asked for."""
    program = tmp_path / "budgeted.py"
    program.write_text(
        "import nats\n\nasync def main(servers):\n    nc = await nats.connect(servers)\n"
        "    await nc.jetstream().account_info()\n    await nc.close()\n"
    )
    assert main(["sim", "app", f"{program}:main", "--budget", "0s", "--seeds", "50"]) == 0
    assert capsys.readouterr().out.startswith("passed: the application survived 1 seed\n")


def test_scenario_list_hides_internal_scenarios_without_all(capsys: pytest.CaptureFixture[str]) -> None:
    """``--all`` appends the internal scenarios, and JSON always has them."""
    outputs = []
    for more in ([], ["--all"], ["--json"]):
        assert main(["sim", "list", *more]) == 0
        outputs.append(capsys.readouterr().out)
    assert ["raft_fuzz" in each for each in outputs] == [False, True, True]
    assert outputs[1].index("\ncorruption ") < outputs[1].index("\nfuzz ")
