"""A user's JWT appears only where nats-server shows it, because a bearer JWT is enough to log in."""

import pytest

from refjs.testing.identities import JETSTREAM, UNLIMITED
from tests.core.broker.operator_world import World, login, someone

CONNZ = b'SUB in 1\r\nPUB $SYS.REQ.ACCOUNT.PING.CONNZ in 23\r\n{"auth":true,"state":2}\r\n'


@pytest.mark.req("EVT-MON-003")
@pytest.mark.parametrize("closed", [False, True])
@pytest.mark.parametrize("bearer", [False, True])
def test_connz_omits_bearer_tokens(*, bearer: bool, closed: bool) -> None:
    """``/connz`` shows the JWT of an open or closed connection unless it is a bearer token."""
    world = World()
    server = world.serve()
    token, key = someone(world, bearer_token=bearer)
    listed = login(server, token, key)
    if closed:
        listed.close()
    asker = login(server, *someone(world))
    asker.send(CONNZ)
    page = asker.receive()
    assert page.count(b'"issuer_key"') == 2
    assert (token.encode() in page) is not bearer


@pytest.mark.req("EVT-GEN-006", "EVT-ADV-001")
def test_the_api_audit_names_the_issuer_but_not_the_token() -> None:
    """The audit advisory identifies a user by the issuer and the name in its JWT, and omits the JWT."""
    world = World(limits={**UNLIMITED, **JETSTREAM})
    world.jetstream = True
    token, key = someone(world)
    client = login(world.serve(), token, key)
    client.send(b"SUB $JS.EVENT.ADVISORY.API 1\r\nPUB $JS.API.INFO in 0\r\n\r\n")
    audit = client.receive()
    assert b'"issuer_key":"%b","name_tag":"user"' % world.account.public.encode() in audit
    assert token.encode() not in audit


@pytest.mark.req("PRO-LOG-002")
def test_the_log_names_only_a_verified_jwt_user() -> None:
    """A rejected JWT is not described, but the user of a valid one is named if the login fails for another reason."""
    world = World()
    server = world.serve()
    token, key = someone(world)
    assert login(server, token, None, auth_token="t").closed
    assert login(server, token, key, account="A").closed
    errors = [
        line.text.partition("authentication error")[2] for line in server.log if "authentication error" in line.text
    ]
    assert errors == ["", f' - JWT User "{key.public}"']
