"""Translates the scenario names in plans and histories that were saved with the names of version 0.2.0."""

from __future__ import annotations

from typing import Final

_RENAMED_SCENARIOS: Final = {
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


def find_current_scenario_name(saved: str) -> str:
    """Return today's name of the scenario that a saved file names."""
    return _RENAMED_SCENARIOS.get(saved, saved)
