"""Supports the former names of modules and scenarios, which older programs and stored files still use.

For example, ``import sim.plan`` issues a warning and returns the module ``sim.plans.plan``.
"""

from __future__ import annotations

import warnings
from importlib import import_module
from types import ModuleType
from typing import Final, NamedTuple

from refjs.support import former_names


class NewHome(NamedTuple):
    """The current name of a moved module, and the public module that users should import instead, if any."""

    module: str
    offered: str = ""


MOVED: Final = {
    "sim.checkers.search": NewHome("sim.checkers.linearization"),
    "sim.disk": NewHome("sim.world.disk"),
    "sim.failover": NewHome("sim.analysis.failover", "sim.analysis"),
    "sim.fates": NewHome("sim.analysis.outcomes", "sim.analysis"),
    "sim.figures": NewHome("sim.pictures.figures", "sim.pictures"),
    "sim.findings": NewHome("sim.scenarios.findings", "sim.gallery"),
    "sim.gallery_page": NewHome("sim.commands.gallery_page"),
    "sim.jetstream_cluster": NewHome("sim.cluster.jetstream_cluster", "sim"),
    "sim.lanes": NewHome("sim.analysis.lanes", "sim.analysis"),
    "sim.plan": NewHome("sim.plans.plan", "sim"),
    "sim.processes": NewHome("sim.world.processes"),
    "sim.profiles": NewHome("sim.cluster.profiles", "sim"),
    "sim.raft_group": NewHome("sim.cluster.raft_group", "sim"),
    "sim.recorder": NewHome("sim.clients.recorder", "sim"),
    "sim.records": NewHome("sim.histories.records"),
    "sim.scenario": NewHome("sim.scenarios.scenario", "sim"),
    "sim.setup": NewHome("sim.world.setup", "sim"),
    "sim.timeline": NewHome("sim.pictures.timeline", "sim.pictures"),
    "sim.topology": NewHome("sim.world.topology", "sim"),
}
"""Maps the former name of each moved module to its current location."""

RENAMED_SCENARIOS: Final = {
    "anything": "fuzz",
    "anything_small": "fuzz_small",
    "conversations": "vectors",
    "copies": "mirrors",
    "daily_work": "mixed_workload",
    "damage": "corruption",
    "damage_small": "corruption_small",
    "far_apart": "multi_region",
    "held_up": "delayed_messages",
    "keeping": "retention",
    "lone_server": "standalone",
    "meddling": "concurrent_admin",
    "operators": "admin_operations",
    "poor_disks": "degraded_disks",
    "raft_anything": "raft_fuzz",
    "scripts": "traces",
    "scripts_small": "traces_small",
    "silent_damage": "silent_corruption",
    "writing": "concurrent_writes",
    "wrong_clocks": "clock_skew",
}
"""Maps each scenario name used up to version 0.2.0 to the current name."""


def current_scenario_name(scenario: str) -> str:
    """Return the current name of a scenario, given its current or its former name."""
    return RENAMED_SCENARIOS.get(scenario, scenario)


class _TimelineModule(ModuleType):
    """Importing the former module ``sim.timeline`` hides the function of that name, so the module must be callable."""

    def __call__(self, *args: object, **kwargs: object) -> object:
        return import_module("sim.app.timeline").timeline(*args, **kwargs)


def _find_current_name(name: str) -> str:
    return MOVED[name].module if name in MOVED else name


def _import_with_warning(former: str) -> ModuleType:
    home = MOVED[former]
    message = f"{former} has moved: import from {home.offered or home.module} (docs/reference/python-api.md)"
    warnings.warn(message, DeprecationWarning, stacklevel=3)
    module = import_module(home.module)
    if former == "sim.timeline":
        module.__class__ = _TimelineModule
    return module


def install_import_hook() -> None:
    """Make the former module names in ``MOVED`` importable."""
    former_names.install_import_hook("sim", _find_current_name, _import_with_warning)
