"""A server that reads a security configuration from a file behaves like the core with the equivalent options."""

import pytest

from tests.differential.accounts import guide_cases, login_cases, security_cases
from tests.differential.accounts.security_play import Script, on_process, on_refjs
from tests.differential.following import FollowingServer

SCRIPTS = (*guide_cases.CASES, login_cases.PASSWORDS, login_cases.NKEYS, security_cases.RELOAD)


@pytest.mark.parametrize(
    "script", [pytest.param(each, id=each.name, marks=pytest.mark.req(*each.requirements)) for each in SCRIPTS]
)
@pytest.mark.long
def test_config_file_has_the_same_effect_as_the_equivalent_options(script: Script) -> None:
    """The clients of a script receive the same from the process, which reads a file, as from the core."""
    core, process = on_refjs(script), on_process(script, FollowingServer)
    assert process.received == core.received
    if script.log:
        assert process.log == core.log
