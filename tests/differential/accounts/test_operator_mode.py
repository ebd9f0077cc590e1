"""Operator mode: refjs and the real server believe the same claims, and make the same of them."""

from __future__ import annotations

import time
from collections.abc import Callable

import pytest

from tests.differential.accounts import operator_cases
from tests.differential.accounts.security_play import Script, Wait, on_both
from tests.differential.layouts.pool import Servers

CASES = [(build, build()) for build in operator_cases.BUILDERS]
SINCE = {"activation tokens": "2.15.3"}
"""The releases that began to log what a case shows."""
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
def test_the_real_server_believes_the_same(servers: Servers, build: Callable[[], Script]) -> None:
    """Under the same claims the same clients get the same answers, and the operator reads the same lines."""
    ours, theirs = on_both(servers, lambda: _timely(build))
    assert ours.received == theirs.received
    assert ours.log == theirs.log


def _timely(build: Callable[[], Script]) -> Script:
    """Return a script that begins with a second where it waits: claims end at full seconds."""
    script = build()
    if any(isinstance(step, Wait) for step in script.steps):
        time.sleep(1 - time.time() % 1)
        script = build()
    return script
