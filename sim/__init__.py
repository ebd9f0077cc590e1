"""A deterministic simulator that runs the production core on simulated networks, disks and clocks.

Every run is checked for violations and can be replayed from its seed.

- ``world`` simulates time, randomness, networks, disks and server processes.
- ``plans`` describes a run as data, consisting of client actions and ``faults``.
- ``clients`` contains simulated applications that use the real NATS protocol, and ``traces`` the traces that they play.
- ``nats_server`` builds nats-server itself, and runs it on the simulated clock, network and disk.
- ``deployments`` builds a bare Raft group, a cluster, leaf nodes or a standalone server, of refjs or of real servers.
- ``histories`` records runs, ``checkers`` verifies the histories, and ``analysis`` derives further data from them.
- ``scenarios`` defines and runs the tests, and ``search`` looks for failing plans and shrinks them.
- ``app`` runs a user's asyncio application in the simulated world.
- ``whatif`` predicts the impact of failures on a user's configuration.
- ``experiments`` builds plans from a description in Python, measures their runs, and sweeps over parameters.
- ``real`` plays plans against the processes of any server, in real time.
- ``pictures`` and ``report`` present a run as diagrams, a timeline or an HTML page.
- ``commands`` implements ``refjs sim`` (docs/study-failures/README.md).

``workbench`` provides a single broker for use in notebooks. The public API consists of the names in ``__all__``
(docs/reference/python-api.md). The modules ``actions`` and ``gallery`` only re-export names for that API.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from refjs.support.durations import milliseconds
    from sim import actions, analysis, app, faults, gallery, histories, pictures
    from sim.app.timeline import timeline
    from sim.checkers.catalogue import check_history
    from sim.clients.recorder import Servers, record
    from sim.deployments.jetstream_cluster import JetStreamCluster
    from sim.deployments.profiles import SAFE
    from sim.deployments.raft_group import RaftGroup
    from sim.experiments.client import Client
    from sim.experiments.experiment import Experiment
    from sim.experiments.handler_times import LogNormal
    from sim.experiments.result import Result
    from sim.experiments.retry import Retry
    from sim.experiments.sweep import sweep
    from sim.histories.unknown import UNKNOWN
    from sim.plans.plan import Plan, load_plan
    from sim.real.runner import RealRun, run_real
    from sim.scenarios.custom import load_scenario
    from sim.scenarios.registry import SCENARIOS
    from sim.scenarios.scenario import Run, Scenario, generate_plan, run
    from sim.search.applications import first_failure
    from sim.workbench import RefusedError, Workbench, seconds
    from sim.world.releases import Release
    from sim.world.setup import Setup
    from sim.world.topology import Shape
else:
    from refjs.support.lazy_names import lazy_names

    __getattr__, __dir__ = lazy_names(
        __name__,
        "sim",
        {
            __name__: ("actions", "analysis", "app", "faults", "gallery", "histories", "pictures"),
            "refjs.support.durations": ("milliseconds",),
            "sim.app.timeline": ("timeline",),
            "sim.search.applications": ("first_failure",),
            "sim.checkers.catalogue": ("check_history",),
            "sim.clients.recorder": ("Servers", "record"),
            "sim.deployments.jetstream_cluster": ("JetStreamCluster",),
            "sim.deployments.profiles": ("SAFE",),
            "sim.deployments.raft_group": ("RaftGroup",),
            "sim.experiments.client": ("Client",),
            "sim.experiments.experiment": ("Experiment",),
            "sim.experiments.handler_times": ("LogNormal",),
            "sim.experiments.retry": ("Retry",),
            "sim.experiments.result": ("Result",),
            "sim.experiments.sweep": ("sweep",),
            "sim.histories.unknown": ("UNKNOWN",),
            "sim.plans.plan": ("Plan", "load_plan"),
            "sim.scenarios.custom": ("load_scenario",),
            "sim.real.runner": ("RealRun", "run_real"),
            "sim.scenarios.registry": ("SCENARIOS",),
            "sim.scenarios.scenario": ("Run", "Scenario", "generate_plan", "run"),
            "sim.workbench": ("RefusedError", "Workbench", "seconds"),
            "sim.world.releases": ("Release",),
            "sim.world.setup": ("Setup",),
            "sim.world.topology": ("Shape",),
        },
    )

__all__ = [
    "SAFE",
    "SCENARIOS",
    "UNKNOWN",
    "Client",
    "Experiment",
    "JetStreamCluster",
    "LogNormal",
    "Plan",
    "RaftGroup",
    "RealRun",
    "RefusedError",
    "Release",
    "Result",
    "Retry",
    "Run",
    "Scenario",
    "Servers",
    "Setup",
    "Shape",
    "Workbench",
    "actions",
    "analysis",
    "app",
    "check_history",
    "faults",
    "first_failure",
    "gallery",
    "generate_plan",
    "histories",
    "load_plan",
    "load_scenario",
    "milliseconds",
    "pictures",
    "record",
    "run",
    "run_real",
    "seconds",
    "sweep",
    "timeline",
]
