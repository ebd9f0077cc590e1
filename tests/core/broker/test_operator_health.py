"""The health check can require a trusted operator whose JWT has not expired."""

import json

import pytest

from refjs.core.account.config import TrustConfig
from refjs.core.types.time_text import format_time
from refjs.core.types.units import SECOND
from refjs.testing.identities import operator_key, operator_token
from tests.core.broker.operator_world import NOW, World


@pytest.mark.req("EVT-MON-007")
def test_the_check_fails_after_the_last_operator_has_expired() -> None:
    """With ``operators-valid``, the server is healthy for as long as one operator JWT is valid."""
    world = World()
    first = operator_token(world.operator, claims={"exp": NOW + 10})
    world.trust = TrustConfig(operators=(first, operator_token(operator_key(), claims={"exp": NOW + 20})))
    server = world.serve()

    def error(seconds: int, **query: str) -> str:
        page = server.broker.page("healthz", query, (NOW + seconds) * SECOND)
        assert page is not None
        return str(json.loads(page.text).get("error", ""))

    checked = {"operators-valid": "true"}
    assert error(15, **checked) == error(25) == ""
    expired = format_time((NOW + 10) * SECOND)
    assert error(25, **checked) == f'trusted operator "{world.operator.public}" JWT expired at {expired}'
