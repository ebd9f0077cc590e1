"""Prepares nats-server before the first run, so that a build shows its progress and an error precedes the search."""

import sys
from pathlib import Path

from refjs.support.bad_input import BadInputError
from refjs.support.release_names import REFJS
from refjs.support.terminal import escape_control_chars
from sim.deployments.real.simulated_fleet import build_programs
from sim.nats_server.builder import build_server, read_checkout_release
from sim.plans.plan import Plan, check
from sim.plans.server_choice import ServerChoice
from sim.plans.server_config import Selection, read_server_config
from sim.scenarios.playable import adapt_plan_to_simulated_time, check_playable
from sim.scenarios.scenario import Scenario


def load_server_choice(
    release: str | None, *, real: bool, checkout: Path | None, config: Path | None, option: str = "`{}`"
) -> ServerChoice:
    """Return the server that these settings name, or raise ``BadInputError``. A named release or checkout is built.

    ``option`` is the format of a setting's name in an error.
    """
    is_real, folder, spell = real or checkout is not None, str(checkout.resolve()) if checkout else "", option.format
    if is_real and release == REFJS:
        raise BadInputError(f"{spell('real')} runs nats-server; remove it, or choose a release such as 2.12")
    if folder and release:
        raise BadInputError(f"a checkout has its own release; remove {spell('release')} or {spell('checkout')}")
    settings = Selection({}, ()) if config is None else read_server_config(config)
    if settings.ignored:
        note = f"note: these settings of {config} are not used: {', '.join(settings.ignored)}"
        print(escape_control_chars(note), file=sys.stderr)
    if folder:
        build_server(read_checkout_release(folder), folder)
    elif is_real and release:
        build_server(release, "")
    return ServerChoice(release, is_real, folder, settings.config)


def build_planned_servers(scenario: Scenario, plan: Plan) -> None:
    """Build the real servers of a complete plan, if it has any. Raise ``BadInputError`` if they cannot play it."""
    if plan.is_real:
        check(plan)
        played, _ = adapt_plan_to_simulated_time(plan)
        check_playable(scenario.name, played, has_programs=scenario.guest is not None)
        build_programs(played)
