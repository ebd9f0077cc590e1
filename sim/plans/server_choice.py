"""Chooses the server that plays a plan, and says which one has played it."""

from dataclasses import dataclass, field
from typing import final

from msgspec.structs import replace

from refjs.support.release_names import NEWEST, REFJS, describe_release
from sim.faults import Upgrade
from sim.histories.history import History
from sim.histories.records import Began
from sim.plans.plan import Plan, plan_of
from sim.plans.server_config import Config
from sim.world.setup import Setup


@final
@dataclass(frozen=True, slots=True)
class ServerChoice:
    """The options ``--release``, ``--real``, ``--checkout`` and ``--config``. One that is not given changes nothing."""

    release: str | None = None
    real: bool = False
    checkout: str = ""
    config: Config = field(default_factory=dict)

    def apply(self, plan: Plan) -> Plan:
        """Return the plan with this server. A plan for refjs that becomes real gets the newest nats-server."""
        if self == ServerChoice():
            return plan
        setup = plan.setup or Setup()
        is_real = self.real or bool(self.checkout) or (setup.real and self.release != REFJS)
        release = self.release or (NEWEST if is_real and setup.release in ("", REFJS) else setup.release)
        checkout = self.checkout or ("" if self.release else setup.checkout)
        setup = replace(setup, release=release, real=is_real, checkout=checkout, config=self.config or setup.config)
        return replace(plan, setup=setup, came_to=None)


def describe_planned_server(plan: Plan) -> str:
    """Return the server of a simulated run, such as ``nats-server 2.12.8, upgraded to nats-server 2.15.4``."""
    setup = plan.setup or Setup()
    first = setup.release or (NEWEST if setup.real else REFJS)
    releases = dict.fromkeys([first, *(fault.release for fault in plan.faults if isinstance(fault, Upgrade))])
    names = [
        f"{'' if setup.real or each == REFJS else 'an imitation of '}{describe_release(each)}" for each in releases
    ]
    names[0] += f" from {setup.checkout}" if setup.checkout else ""
    return ", upgraded to ".join(names)


def describe_server(history: History) -> str:
    """Return which server made a history, or an empty string if the history does not say."""
    plan = plan_of(history)
    if plan is None:
        return ""
    is_in_real_time = next(history.of(Began)).real and not (plan.setup or Setup()).real
    return "real processes" if is_in_real_time else describe_planned_server(plan)
