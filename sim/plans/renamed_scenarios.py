"""Translates the scenario names in plans and histories that earlier versions have saved."""

from typing import Final

_RENAMED_SCENARIOS: Final = {
    "anything": "fuzz",
    "conversations": "vectors",
    "copies": "mirrors",
    "daily_work": "mixed_workload",
    "damage": "corruption",
    "far_apart": "multi_region",
    "held_up": "delayed_messages",
    "keeping": "retention",
    "lone_server": "standalone",
    "meddling": "concurrent_admin",
    "operators": "admin_operations",
    "poor_disks": "degraded_disks",
    "raft_anything": "raft_fuzz",
    "scripts": "traces",
    "silent_damage": "silent_corruption",
    "writing": "concurrent_writes",
    "wrong_clocks": "clock_skew",
}
SMALL_SCENARIOS: Final = {
    "anything_small": "fuzz",
    "configurations_small": "configurations",
    "corruption_small": "corruption",
    "damage_small": "corruption",
    "fuzz_small": "fuzz",
    "scripts_small": "traces",
    "traces_small": "traces",
}
"""The scenarios up to version 0.5.0 whose name made every size small, each with today's scenario."""


def find_current_scenario_name(saved: str) -> str:
    """Return today's name of the scenario that a saved file names."""
    return SMALL_SCENARIOS.get(saved) or _RENAMED_SCENARIOS.get(saved, saved)
