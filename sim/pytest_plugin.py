"""The pytest marker ``refjs_sim``, which runs an async test in the simulator with many seeds.

pytest loads this plugin in every project, so the simulator is imported only when a marked test runs.
"""

import inspect
from typing import Any

import pytest

_FIXTURE = "sim_servers"
_DEFAULTS = {"seeds": 20, "first": 0, "release": None, "without": (), "real": False, "checkout": None, "config": None}


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker."""
    config.addinivalue_line(
        "markers",
        "refjs_sim(seeds, first, release, without, real, checkout, config): run an async test in the simulator",
    )


@pytest.fixture
def sim_servers() -> list[str]:
    """Provide the URLs of the simulated servers to a test that is marked ``refjs_sim``."""
    return []  # Each run replaces this value.


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Run a marked test once for each seed, and fail it with the timeline of the first failure."""
    marker = pyfuncitem.get_closest_marker("refjs_sim")
    if marker is None:
        return None
    function, options = pyfuncitem.obj, {**_DEFAULTS, **marker.kwargs}
    options["release"] = options.pop("profile", options["release"])  # The manual of 0.5.0 shows this name.
    if not inspect.iscoroutinefunction(function):
        pytest.fail("a test that is marked refjs_sim must be an async function", pytrace=False)
    seeds, first, unknown = options["seeds"], options["first"], options.keys() - _DEFAULTS.keys()
    if marker.args or unknown or not isinstance(seeds, int) or not isinstance(first, int) or seeds < 1:
        pytest.fail("write the marker as refjs_sim(seeds=20, first=0), with at least one seed", pytrace=False)
    names = inspect.signature(function).parameters
    arguments = {name: value for name, value in pyfuncitem.funcargs.items() if name in names}

    async def main(servers: list[str]) -> None:
        try:
            await function(**arguments | ({_FIXTURE: servers} if _FIXTURE in names else {}))
        except pytest.fail.Exception as failure:
            raise AssertionError(failure.msg).with_traceback(failure.__traceback__) from None

    if problem := _find_first_failure(pyfuncitem, main, range(first, first + seeds), options):
        pytest.fail(problem, pytrace=False)
    return True


def _find_first_failure(item: pytest.Function, main: Any, seeds: range, options: dict[str, Any]) -> str:  # noqa: ANN401
    """Return the description of the first failure, or an empty string."""
    try:
        from refjs.support.bad_input import BadInputError  # noqa: PLC0415
        from refjs.testing.used_guarantees import KNOWN_BUGS, USED_GUARANTEES  # noqa: PLC0415
        from sim.app.timeline import timeline  # noqa: PLC0415 - imported on first use
        from sim.scenarios.application import build_application_scenario, move_to_real_servers, parse_setup  # noqa: PLC0415
        from sim.search.applications import Observations, choose_server, first_failure  # noqa: PLC0415
    except ModuleNotFoundError as error:
        from refjs.support.lazy_names import missing_extra_message  # noqa: PLC0415

        return missing_extra_message("the marker refjs_sim", "sim", error.name or "")
    try:
        release, without = options["release"], options["without"]
        setup = parse_setup(release, without if isinstance(without, list | tuple) else [without])
        server = choose_server(release, real=options["real"], checkout=options["checkout"], config=options["config"])
        scenario = build_application_scenario(item.name, lambda: main, str(item.path), setup)
        scenario = move_to_real_servers(scenario, server)
        seen = Observations(item.config.stash.setdefault(USED_GUARANTEES, set()))
        found = first_failure(scenario, seeds, seen=seen)
        item.config.stash.setdefault(KNOWN_BUGS, {}).setdefault(scenario.setup.release, set()).update(seen.known_bugs)
    except BadInputError as error:
        return str(error)
    if found is None:
        return ""
    seed, failing = found
    findings = [finding for verdict in failing.result.verdicts for finding in verdict.findings]
    lines = timeline(failing.plan, failing.history) or findings
    return "\n".join([f"The test fails with seed {seed}:", *lines, f"The servers ran {failing.server}."])
