"""Operator mode: refjs and nats-server trust the same claims and apply them in the same way."""

import time
from collections.abc import Callable
from functools import partial

import pytest

from tests.differential.accounts import operator_cases
from tests.differential.accounts.security_play import Script, Wait, on_both
from tests.differential.layouts.pool import Servers

CASES = [(build, build()) for build in operator_cases.BUILDERS]
SINCE = {"activation tokens": "2.15.3"}
"""The first release that logs the lines of each case."""
ALL = [
    pytest.param(
        build,
        id=case.name,
        marks=[pytest.mark.req(*case.requirements), pytest.mark.peer(SINCE.get(case.name, "2.15.1"))],
    )
    for build, case in CASES
]


@pytest.mark.layouts("standalone", "cluster")
@pytest.mark.parametrize("build", ALL)
def test_operator_mode_responses_and_logs_match_nats_server(servers: Servers, build: Callable[[], Script]) -> None:
    """With the same claims, the same clients get the same responses and the logs have the same lines."""
    if build is operator_cases.build_expiry_script and not servers.standalone:
        build = partial(operator_cases.build_expiry_script, 8)  # The claims must outlast the start of two clusters.
    ours, theirs = on_both(servers, lambda: _timely(build))
    assert ours.received == theirs.received
    assert ours.log == theirs.log


def _timely(build: Callable[[], Script]) -> Script:
    """Return the script, built at the start of a second if it has waits, because claims expire on whole seconds."""
    script = build()
    if any(isinstance(step, Wait) for step in script.steps):
        time.sleep(1 - time.time() % 1)
        script = build()
    return script
