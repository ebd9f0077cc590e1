"""Plays the files in ``open_findings``. Each player yields a symptom for each difference or violation that it sees.

A player that depends on real time repeats its trace up to a bound. It starts the next play only if the caller asks for
more symptoms. No player applies a list of known bugs to the finding itself.
"""

from __future__ import annotations

import json
import re
from collections.abc import Generator
from contextlib import closing
from importlib import import_module
from pathlib import Path
from typing import Final, TypeAlias

from refjs.conform.clusters.actions import cluster_trace_from_json
from refjs.conform.clusters.comparison import Comparison
from refjs.conform.clusters.servers import Processes
from refjs.conform.hunting.comparisons import RESTARTING, STRETCHED, Target
from refjs.conform.hunting.scheduler import FAST, Batch, Scheduler, Task
from refjs.conform.hunting.scripts import restart_or_timing_requirement
from refjs.conform.hunting.symptoms import difference_signature
from refjs.conform.owned import OwnedServer
from refjs.conform.traces import trace
from refjs.conform.traces.run import Finding
from refjs.core.types.profile import DEFAULT
from refjs.testing.peer import RealServer
from sim.commands.plan_commands import run_plan
from sim.plans.plan import load_plan
from tests.search import in_process
from tests.search.bug_yield import start_command
from tests.search.reference_on_server import ServerComparison, ServerPlayback
from tests.support.restart_masks import mask_restart_bugs

Symptoms: TypeAlias = Generator[str, None, None]

_REFERENCE_PLAYS: Final = 30
_ORACLE_ROUNDS: Final = 30
_ORACLE_COPIES: Final = 10
"""The number of plays that run together in one round. The rarest race appears in about one play of ten."""
_CLUSTER_PLAYS: Final = 40
"""Most differences appear within five plays. The two reruns of a failed test triple this bound."""
_RARE_CLUSTER_PLAYS: Final = {"cluster-delete-unanswered": 200}
"""This race appears in about one play of 80, and a play takes about eight seconds."""


def play_plan(path: Path) -> Symptoms:
    """Run a plan once in the simulator."""
    for verdict in run_plan(load_plan(path)).result.verdicts:
        if not verdict.ok:
            yield f"{verdict.property_id}: {verdict.findings[0]}"


def play_in_process(path: Path) -> Symptoms:
    """Give a trace once to the judge that begins its name, with the seed that ends its name, or else with 0."""
    judge = import_module(f"tests.search.{path.stem.partition('-')[0]}").JUDGE
    seed = re.search(r"-seed-(\d+)$", path.stem)
    if failure := in_process.decide(judge, trace.read(path), int(seed[1]) if seed else 0).failure:
        yield failure


def play_against_reference(path: Path, binary: Path) -> Symptoms:
    """Compare nats-server with the reference."""
    saved = trace.read(path)
    with RealServer(binary=binary) as server:
        for _ in range(_REFERENCE_PLAYS):
            with closing(ServerPlayback(saved, server.url)) as playback:
                failure = ServerComparison(saved, playback).decide().failure
            if failure:
                yield failure


def play_against_core(path: Path, binary: Path) -> Symptoms:
    """Compare a standalone nats-server with refjs, at the speed at which a hunt first plays a trace."""
    saved = trace.read(path)
    factors = RESTARTING if trace.has_restarts(saved) else STRETCHED
    with OwnedServer(start_command(binary)) as server:
        target = Target(server.target, strict=False, factors=factors).with_owned_server(server)
        for _ in range(_ORACLE_ROUNDS):
            for finding in _play_copies(target, saved):
                yield " ".join(difference_signature(finding))


def _play_copies(target: Target, saved: trace.Trace) -> list[Finding]:
    """Return the differences of one round, without those that a late step may have caused."""
    findings: list[Finding | None] = []

    def play_round() -> Task[None]:
        findings.extend((yield Batch([saved] * _ORACLE_COPIES, FAST)))

    with closing(Scheduler(target.comparison(restart_or_timing_requirement(saved)))) as scheduler, mask_restart_bugs():
        scheduler.run(iter([play_round()]))
    return [each for each in findings if each is not None and not each.inconclusive]


def play_on_clusters(path: Path, binary: Path) -> Symptoms:
    """Compare new clusters of nats-server with refjs after the last action."""
    saved = cluster_trace_from_json(json.loads(path.read_bytes()))
    for _ in range(_RARE_CLUSTER_PLAYS.get(path.stem, _CLUSTER_PLAYS)):
        with closing(Processes(saved.layout, start_command(binary))) as servers:
            servers.start_all_servers()
            yield from (each.symptom for each in Comparison(servers, DEFAULT).play(saved.actions))
