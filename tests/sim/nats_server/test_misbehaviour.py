"""A stand-in for nats-server spins, hangs, crashes, races and floods, and the simulator shows each."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from refjs.core.types.units import MILLISECOND
from sim.checkers.verdict import Kind
from sim.nats_server import host, process
from sim.plans.actions import AddStream
from sim.scenarios.scenario import Run
from tests.sim.nats_server.plans import list_violations, play, read_log
from tests.support.waiting import until

pytestmark = pytest.mark.needs("go")
FAKE = str(Path(__file__).with_name("fake_checkout"))


def _misbehave(how: str, seed: int = 1, servers: int = 1) -> Run:
    tags = {f"n{number + 1}": (how,) for number in range(servers)}
    return play(seed=seed, clients=(AddStream(0),), servers=servers, checkout=FAKE, tags=tags)


def test_server_that_spins_is_a_finding_with_its_stack(monkeypatch: pytest.MonkeyPatch) -> None:
    """The limit counts CPU time, so a busy machine cannot reach it."""
    for module in (process, host):
        monkeypatch.setattr(module, "SPIN_NS", 200 * MILLISECOND)
    played = _misbehave("spin")
    assert re.search(r"but at 1\.0\d\d s, n1 spun for", list_violations(played)["server"])
    assert "server.spin" in read_log(played, "n1")


def test_long_stacks_do_not_displace_the_reason_of_a_crash(monkeypatch: pytest.MonkeyPatch) -> None:
    """nats-server 2.10.22 has spun with 130,000 goroutines."""
    monkeypatch.setattr(host, "_LOG_MAX", 160)
    assert list_violations(_misbehave("panic"))["server"].endswith("its log says: panic: planted")


def test_server_that_hangs_is_a_finding_with_its_stacks() -> None:
    """The stand-in never serves its monitoring port."""
    played = _misbehave("")
    assert (played.result.kind, played.server) == (Kind.SAFETY, f"nats-server 2.99.1 from {FAKE}")
    assert "n1 hangs" in list_violations(played)["server"]
    assert "WaitForShutdown" in read_log(played, "n1")


def test_server_that_panics_is_a_finding_with_its_reason() -> None:
    """The finding quotes the panic, and not the last line of the stacks."""
    assert list_violations(_misbehave("panic"))["server"].endswith(
        "n1 exited with code 2; its log says: panic: planted"
    )


def test_seeds_find_a_race_between_goroutines_and_replay_it() -> None:
    """The lost update needs a switch between two locks of one goroutine."""
    counts = [read_log(_misbehave("race", seed), "n1").partition("\n")[0] for seed in range(30)]
    assert set(counts) == {"count 1", "count 2"}
    assert read_log(_misbehave("race", counts.index("count 1")), "n1").startswith("count 1")


def test_write_blocks_while_the_peer_does_not_read() -> None:
    """nats-server's write deadlines and slow consumers depend on this."""
    log = read_log(_misbehave("flood", servers=2), "n2")
    assert log.startswith("blocked after 4 MiB: true\nthen wrote 32 MiB\n")


_KILLED_PARENT = """
import sys
from pathlib import Path
from refjs.core.types.rng import Rng
from sim.nats_server import builder, process
process.SPIN_NS = 10**9
Path(process.CONFIG).write_text(sys.argv[2])
server = process.ServerProcess(builder.build_server("2.99.1", sys.argv[1]), Path(), Rng(1), 1, 0)
server.step([], 1, 0)
print(server._process.pid, flush=True)
server.step([], 2 * 10**9, 0)
input()
"""


@pytest.mark.parametrize("how", ["idle", "spin"])
def test_server_ends_if_the_simulator_is_killed(tmp_path: Path, how: str) -> None:
    """An idle server sees its input close, and one that spins runs out of CPU time."""
    command = [sys.executable, "-c", _KILLED_PARENT, FAKE, how]
    with subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent:
        assert parent.stdout is not None
        program = Path(f"/proc/{int(parent.stdout.readline())}/exe")
        assert program.exists()
        os.kill(parent.pid, signal.SIGKILL)
    until(lambda: not program.exists(), "the server has ended")
