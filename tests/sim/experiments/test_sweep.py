"""Sweeps, their pictures, and the mistakes in a description."""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from refjs.support.release_names import NEWEST
from sim import Experiment, LogNormal, sweep
from sim.pictures import compare
from tools.tidy import ROOT

SERVER = f"nats-server {NEWEST}".encode()
SCRIPT = """
import os
from sim import Experiment, sweep

def build(rate):
    def probe(client):
        yield client.sleep(0)
        return rate * 10
    return Experiment(1, duration=2).publish(rate).process(probe)

table = sweep(lambda rate: build(rate), rate=[1, 2], seeds=2, jobs=2, columns=lambda result: {"pid": os.getpid()})
rows = table[["rate", "seed", "acknowledged", "probe"]].values.tolist()
print(rows, os.getpid() in set(table.pid), *set(table.ran_on))
"""


@pytest.mark.needs("go")
def test_script_without_a_main_guard_sweeps_its_closures_in_other_processes(tmp_path: Path) -> None:
    """The rows are in the order of the parameters and seeds, and the workers do not run the script again."""
    (tmp_path / "script.py").write_text(SCRIPT)
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    done = subprocess.run(
        [sys.executable, "script.py"], cwd=tmp_path, env=environment, capture_output=True, check=False
    )
    assert done.stdout == b"[[1, 1, 2, 10], [1, 2, 2, 10], [2, 1, 4, 20], [2, 2, 4, 20]] False %b\n" % SERVER, (
        done.stderr
    )


@pytest.mark.long
def test_endless_stall_is_infinite_in_the_table_and_named_in_the_picture() -> None:
    """An endless stall wins the maximum of its column. Without a worker, the end-to-end time is unknown."""
    table = sweep(
        lambda down: Experiment(1, release="refjs", duration=9).publish(1).pause(at=1, lasting=down),
        down=np.array([1, 100]),
        jobs=1,
    )
    assert table.stall_seconds.max() == np.inf
    assert table.end_to_end_p50_seconds[1] is pd.NA
    assert table.stall_seconds[0] == pytest.approx(1, abs=0.1)
    (axes,) = compare(table, "stall_seconds").axes
    assert [text.get_text() for text in axes.texts][1] == "endless"
    with pytest.raises(ValueError, match="choose from down, seed"):
        compare(table, "stall")


MISTAKES: list[tuple[Callable[[], object], str]] = [
    (lambda: Experiment(leaf_nodes=1), "with the methods site"),
    (lambda: Experiment(0), "servers must be a whole number"),
    (lambda: Experiment(release="2.9"), "there is no release"),
    (lambda: Experiment(real=False), "always runs the real release"),
    (lambda: Experiment(release="2.12", checkout="."), "a checkout has its own release"),
    (lambda: Experiment(checkout="missing"), "is not a checkout of nats-server"),
    (lambda: Experiment(config="missing.conf"), "cannot read the configuration missing.conf"),
    (lambda: Experiment(release="refjs", config="nats.conf"), "apply only to nats-server"),
    (lambda: Experiment(snapshot_entries=5), "`snapshot_entries` applies only to refjs"),
    (lambda: Experiment(supercluster=True).plan(), "needs servers in two regions"),
    (lambda: Experiment(duration="soon"), "is not a duration"),
    (lambda: Experiment(duration=-1), "between zero and a year"),
    (lambda: Experiment(5).site("a", 3).plan(), "the sites have 3 servers, not 5"),
    (lambda: Experiment().site("a").site("a"), "already a site"),
    (lambda: Experiment().site("a").link("a", "b", "1ms").plan(), "unknown site 'b'"),
    (lambda: Experiment().publish(0), "positive number"),
    (lambda: Experiment().publish(5e6), "up to 1,000,000"),
    (lambda: Experiment().publish(1, retry="go"), "or one of nats.go"),
    (lambda: Experiment().publish(1, arrivals="random"), '"steady" or "poisson"'),
    (lambda: Experiment().fill(50 * 10**9), "at most 1 GiB"),
    (lambda: Experiment(1).rolling_update(at=1, grace="soon"), "is not a duration"),
    (lambda: Experiment().publish(1, site="moon"), "there is no site 'moon'"),
    (lambda: Experiment().publish(1, stream="X"), "there is no stream 'X'"),
    (lambda: Experiment().publish(1).stream(), "already a stream"),
    (lambda: Experiment().stream("M", mirror="X").publish(1), "only copies messages"),
    (lambda: Experiment().stream("a b").plan(), "a name made of letters"),
    (lambda: Experiment().consume(handler=LogNormal(5, 1)), "at most p99"),
    (lambda: Experiment().consume(handler=[]), "is empty"),
    (lambda: Experiment().consume().consume(ack_wait=1), "already a consumer"),
    (lambda: Experiment().kill("n9", at=1, lasting=1).plan(), "unknown server 'n9'"),
    (lambda: Experiment().kill([], at=1, lasting=1), "at least one"),
    (lambda: Experiment(duration=5).kill(at=6, lasting=1).plan(), "raise the duration"),
    (lambda: Experiment().add("kill"), "neither a fault"),
    (lambda: Experiment(1, release="refjs").stream(max_mgs=1).run(), "max_mgs"),
    (lambda: Experiment(1, release="refjs").consume(ack_wiat=1).run(), "ack_wiat"),
    (lambda: Experiment(1, release="refjs").stream(replicas=3).run(), "cannot start.*replicas"),
    (lambda: sweep(Experiment, servers=1), r"as a list, such as servers=\[1\]"),
    (lambda: sweep(Experiment, servers=[]), "no runs"),
    (lambda: sweep(lambda: None), "must return an Experiment"),
    (lambda: sweep(lambda lost: Experiment(1, release="refjs", duration=lost), lost=[1]), "two columns named 'lost'"),
]


@pytest.mark.parametrize(("make", "message"), MISTAKES, ids=[message for _, message in MISTAKES])
@pytest.mark.long
def test_mistake_is_explained_in_one_sentence(make: Callable[[], object], message: str) -> None:
    """No mistake in a description gives a result."""
    with pytest.raises((ValueError, TypeError), match=message):
        make()
