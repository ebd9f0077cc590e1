"""Authentication and authorization: every client receives the same bytes from refjs and from nats-server."""

import pytest

from tests.differential.accounts import guide_cases, jetstream_cases, login_cases, permission_cases, security_cases
from tests.differential.accounts.security_play import Reload, Script, on_both
from tests.differential.layouts.pool import Servers

ROOMS = (login_cases.CASES, permission_cases.CASES, security_cases.CASES, jetstream_cases.CASES, guide_cases.CASES)
BY_CHANCE = (
    jetstream_cases.SERVER.name,  # The result depends on which server hosts each stream.
    permission_cases.FILTERED_QUEUES.name,  # The result depends on which server's queue member is chosen.
)
"""The scripts whose results are random on nats-server if there are several servers."""


def _layouts(script: Script) -> pytest.MarkDecorator:
    if script.name in BY_CHANCE:
        return pytest.mark.layouts("standalone")
    if any(isinstance(step, Reload) for step in script.steps):  # A hub cannot reload the users of its leaf nodes.
        return pytest.mark.layouts("standalone", "cluster")
    if script is jetstream_cases.WITHOUT:  # With a leaf node connection, its requests get no response (STR-API-012).
        return pytest.mark.layouts("standalone", "cluster")
    if script is security_cases.LIMITS:  # Its connection limits would refuse the layout's own leaf node connections.
        return pytest.mark.layouts("standalone", "cluster")
    if script is guide_cases.ACCOUNTS:  # With its limits and a leaf cluster, nats-server itself gives no response.
        return pytest.mark.layouts("standalone", "cluster")
    return pytest.mark.layouts(alternate=True)


ALL = [
    pytest.param(case, id=case.name, marks=[pytest.mark.req(*case.requirements), _layouts(case)])
    for cases in ROOMS
    for case in cases
]


@pytest.mark.peer
@pytest.mark.parametrize("script", ALL)
def test_authentication_and_authorization_match_nats_server(servers: Servers, script: Script) -> None:
    """With the same configuration, the same clients get the same responses and the logs have the same lines."""
    ours, theirs = on_both(servers, lambda: script)
    assert ours.received == theirs.received
    assert ours.log == theirs.log
