"""A server started with a configuration file obeys it as the core obeys what it means."""

from __future__ import annotations

import pytest

from tests.differential.accounts import guide_cases, login_cases, security_cases
from tests.differential.accounts.security_play import Script, on_process, on_refjs
from tests.differential.following import FollowingServer

SCRIPTS = (*guide_cases.CASES, login_cases.PASSWORDS, login_cases.NKEYS, security_cases.RELOAD)


@pytest.mark.parametrize(
    "script", [pytest.param(each, id=each.name, marks=pytest.mark.req(*each.requirements)) for each in SCRIPTS]
)
@pytest.mark.long
def test_a_configuration_file_means_what_the_core_is_told(script: Script) -> None:
    """The clients of a script get the same from the process, which reads a file, as from the core."""
    core, process = on_refjs(script), on_process(script, FollowingServer)
    assert process.received == core.received
    if script.log:
        assert process.log == core.log
