"""However a file starts its work, ``refjs sim app`` runs that work once, and only inside the simulator."""

from pathlib import Path

import pytest

from refjs.cli.main import main
from sim.app.entry_point import choose_entry_point
from tests.sim.app.applications import calm, command

SIGNATURES = {"": "", "servers": "[]", "url": "'nats://a'", "subject": "'s'", "url, count": "'nats://a', 1"}
STARTS = (
    "{call}",
    "if __name__ == '__main__': {call}",
    "def start(): {call}\nstart()",
    "def inner(): {call}\ndef start(): inner()\nstart()",
    "try: {call}\nexcept KeyboardInterrupt: pass",
)


@pytest.mark.parametrize("start", STARTS)
@pytest.mark.parametrize(("function", "parameters"), [("work", ""), *(("main", each) for each in SIGNATURES)])
def test_file_that_starts_itself_runs_once(tmp_path: Path, function: str, parameters: str, start: str) -> None:
    """A parameter that does not stand for the servers gets the file's own argument."""
    path, log = tmp_path / "app.py", tmp_path / "log"
    path.write_text(
        f"import asyncio\nasync def {function}({parameters}):\n"
        "    assert locals().get('subject', 's') == 's'\n"
        f"    with open({str(log)!r}, 'a') as log: print(type(asyncio.get_running_loop()).__name__, file=log)\n"
        + start.format(call=f"asyncio.run({function}({SIGNATURES[parameters]}))")
    )
    assert calm(f"{path}:{choose_entry_point(path)}").outcome == "returned"
    assert log.read_text() == "VirtualLoop\n"


def test_main_that_the_file_never_mentions_is_chosen_whatever_its_parameter(tmp_path: Path) -> None:
    """Running this file as a script would pass without testing anything."""
    (tmp_path / "app.py").write_text("async def main(where): pass\nif __name__ == '__main__': print('usage')")
    assert choose_entry_point(tmp_path / "app.py") == "main"


@pytest.mark.parametrize("argument", ["sys.argv[1:]", "['nats://a:4223']", "'nats://a:4223'"])
def test_guarded_main_gets_the_servers_whatever_its_parameter_is_called(tmp_path: Path, argument: str) -> None:
    """Version 0.3.0 passed the server URLs to such a function."""
    path = tmp_path / "app.py"
    path.write_text(f"async def main(targets): pass\nif __name__ == '__main__': asyncio.run(main({argument}))")
    assert choose_entry_point(path) == "main"


@pytest.mark.parametrize("name", ["", ":", ":mian", ":asyncio"])
def test_file_without_the_entry_point_is_not_run_outside_the_simulator(
    tmp_path: Path, name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """The file's top-level code could otherwise change a real server."""
    path, escaped = tmp_path / "app.py", tmp_path / "escaped"
    path.write_text(f"import asyncio, os\nif 'NATS_URLS' not in os.environ: os.mkdir({str(escaped)!r})")
    assert main(["sim", "app", f"{path}{name}"]) == 2
    assert not escaped.exists()
    assert "app.py:app.run" in capsys.readouterr().err


def test_named_function_that_the_file_calls_itself_is_refused(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A second call would find the streams of the first one."""
    (tmp_path / "app.py").write_text("import asyncio\nasync def main(url): pass\nasyncio.run(main(''))")
    assert main(["sim", "app", f"{tmp_path}/app.py:main"]) == 2
    assert "app.py:__main__" in capsys.readouterr().err


def test_arguments_reach_the_script_and_its_saved_plan(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The script fails only with these arguments, and so does the replay."""
    path, plan = tmp_path / "app.py", str(tmp_path / "plan.yaml")
    path.write_text("import sys\nif __name__ == '__main__': assert sys.argv[1:] != ['-n', 'a b']")
    assert command(capsys, str(path), "--seeds", "1")[0] == 0
    assert command(capsys, str(path), "--args", "-n 'a b'", "--out", plan)[0] == 1
    assert main(["sim", "replay", plan]) == 0
    assert "failed: " in capsys.readouterr().out
    assert main(["sim", "app", str(path), "--args", "'a"]) == 2
