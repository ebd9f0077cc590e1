"""Chooses the server that plays a plan, and says which one has played it."""

import re
from dataclasses import dataclass, field
from typing import Final, final

from msgspec.structs import replace

from refjs.support.release_names import NEWEST, REFJS, describe_imitation, describe_release
from sim.faults import Upgrade
from sim.histories.history import History
from sim.histories.records import Began
from sim.plans.plan import Plan, plan_of
from sim.plans.server_config import Config
from sim.world.setup import Setup

_CHOOSES_ITS_SERVER: Final = re.compile(r"^gallery/|\.py(:|$)")


@final
@dataclass(frozen=True, slots=True)
class ServerChoice:
    """The options ``--release``, ``--real``, ``--checkout`` and ``--config``. One that is not given changes nothing."""

    release: str | None = None
    real: bool = False
    checkout: str = ""
    config: Config = field(default_factory=dict, hash=False)

    def apply(self, plan: Plan) -> Plan:
        """Return the plan with this server. A plan for refjs that becomes real gets the newest nats-server."""
        if self == DEFAULT_SERVER:
            return plan
        setup = plan.setup or Setup()
        is_real = self.real or bool(self.checkout) or (setup.real and self.release != REFJS)
        release = self.release or (NEWEST if is_real and setup.release in ("", REFJS) else setup.release)
        checkout = self.checkout or ("" if self.release else setup.checkout)
        setup = replace(setup, release=release, real=is_real, checkout=checkout, config=self.config or setup.config)
        return replace(plan, setup=setup, came_to=None)


DEFAULT_SERVER: Final = ServerChoice()
"""Leaves the choice to the plan and its scenario."""


def describe_planned_server(plan: Plan, default: str = REFJS) -> str:
    """Return the server of a simulated run, such as ``nats-server 2.12.8, upgraded to nats-server 2.15.4``.

    ``default`` is the release that the scenario imitates if the plan names none.
    """
    setup = plan.setup or Setup()
    first = setup.release or (NEWEST if setup.real else default)
    releases = dict.fromkeys([first, *(fault.release for fault in plan.faults if isinstance(fault, Upgrade))])
    names = list(map(describe_release if setup.real else describe_imitation, releases))
    names[0] += f" from {setup.checkout}" if setup.checkout else ""
    return ", upgraded to ".join(names)


def describe_server(history: History) -> str:
    """Return which server made a history, or an empty string if the history does not say."""
    if history.ran_on or (plan := plan_of(history)) is None:
        return history.ran_on
    setup = plan.setup or Setup()
    if next(history.of(Began)).real and not setup.real:
        return "real processes"
    # Files of 0.6.0 lack ``ran_on``. There, only a built-in scenario is known to run refjs by default.
    is_known = setup.release or setup.real or not _CHOOSES_ITS_SERVER.search(plan.scenario)
    return describe_planned_server(plan) if is_known else ""
