"""The server releases that a simulation can imitate. ``sim.deployments.profiles`` defines their behaviour."""

from __future__ import annotations

from enum import StrEnum, unique


@unique
class Release(StrEnum):
    """The name of the release profile that a simulated server follows."""

    SAFE = "safe"
    """The behaviour of ``refjs serve``."""
    NATS_2_15 = "nats-2.15"
    NATS_2_12_1 = "nats-2.12.1"
    NATS_2_10_22 = "nats-2.10.22"
    NATS_2_10_21 = "nats-2.10.21"

    @property
    def number(self) -> str:
        """The name as ``--release`` takes it, such as ``2.12.1``."""
        return self.value.removeprefix("nats-")
