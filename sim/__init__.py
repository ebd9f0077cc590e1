"""Whole clusters of the shipped core on simulated networks, disks and clocks: each run judged, replayed by its seed.

- ``world``: time, randomness, networks, disks, and the simulated servers
- ``plans``: a run as data: actions of clients, and ``faults``
- ``clients``: simulated applications that speak the real protocol
- ``cluster``: what is simulated: Raft alone, whole clusters, one server; with rules of today or of a release
- ``histories``: what is recorded of a run; ``checkers`` judge it, ``analysis`` reads more from it
- ``scenarios``: what is asked of a cluster, one run of it or many, and how a failing run becomes small
- ``exploration``: draws whole runs, and goes on with those that reached something new
- ``pictures`` and ``report``: a run as a picture, a story, a page
- ``mutants``: seeded faults of the core, which the checkers must find
- ``commands``: ``refjs sim`` (docs/simulator.md)

``workbench`` is one broker without a cluster, for notebooks.  Programs import the names below (docs/python-api.md);
``actions`` and ``gallery`` are there for them alone.
"""

from typing import TYPE_CHECKING

from sim import former_names

if TYPE_CHECKING:
    from refjs.testing.durations import milliseconds
    from sim import actions, analysis, faults, gallery, histories, pictures
    from sim.checkers.catalogue import check_history, judge
    from sim.clients.recorder import Servers, record
    from sim.cluster.jetstream_cluster import JetStreamCluster
    from sim.cluster.profiles import SAFE
    from sim.cluster.raft_group import RaftGroup
    from sim.plans.plan import Plan, load_plan
    from sim.scenarios.registry import SCENARIOS
    from sim.scenarios.scenario import Run, Scenario, draw_plan, generate_plan, run
    from sim.workbench import RefusedError, Workbench, seconds
    from sim.world.releases import Release
    from sim.world.setup import Setup
    from sim.world.topology import Shape
else:
    from refjs.lazy_names import lazy_names

    __getattr__, __dir__ = lazy_names(
        __name__,
        "sim",
        {
            __name__: ("actions", "analysis", "faults", "gallery", "histories", "pictures"),
            "refjs.testing.durations": ("milliseconds",),
            "sim.checkers.catalogue": ("check_history", "judge"),
            "sim.clients.recorder": ("Servers", "record"),
            "sim.cluster.jetstream_cluster": ("JetStreamCluster",),
            "sim.cluster.profiles": ("SAFE",),
            "sim.cluster.raft_group": ("RaftGroup",),
            "sim.plans.plan": ("Plan", "load_plan"),
            "sim.scenarios.registry": ("SCENARIOS",),
            "sim.scenarios.scenario": ("Run", "Scenario", "draw_plan", "generate_plan", "run"),
            "sim.workbench": ("RefusedError", "Workbench", "seconds"),
            "sim.world.releases": ("Release",),
            "sim.world.setup": ("Setup",),
            "sim.world.topology": ("Shape",),
        },
    )

__all__ = [
    "SAFE",
    "SCENARIOS",
    "JetStreamCluster",
    "Plan",
    "RaftGroup",
    "RefusedError",
    "Release",
    "Run",
    "Scenario",
    "Servers",
    "Setup",
    "Shape",
    "Workbench",
    "actions",
    "analysis",
    "check_history",
    "draw_plan",
    "faults",
    "gallery",
    "generate_plan",
    "histories",
    "judge",
    "load_plan",
    "milliseconds",
    "pictures",
    "record",
    "run",
    "seconds",
]

former_names.install()
