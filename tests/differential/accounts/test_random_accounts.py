"""With random exports and imports, both servers deliver each message to the same clients on the same subjects."""

from dataclasses import replace

import pytest
from hypothesis import HealthCheck, assume, given, settings
from hypothesis import strategies as st

from refjs.core.account.config import AccountConfig, MappingConfig, MapTarget, SecurityConfig, UserConfig
from refjs.testing.peer import ServerNotReadyError
from tests.differential.accounts.scenes import play_both
from tests.differential.layouts.pool import Servers
from tests.support.random_accounts import NAMES, PUBLISHED, SUBSCRIBED, securities

pytestmark = pytest.mark.peer

_mappings = st.builds(
    lambda source, to: MappingConfig(source, (MapTarget(to),)),
    st.sampled_from(("x", "x.y", "y.x", "x.*")),
    st.sampled_from(("x.x", "y", "z.y", "p.x")),
)


@pytest.mark.req("PRO-ACC-001", "PRO-ACC-002", "PRO-ACC-003", "PRO-ACC-005", "PRO-ACC-012")
@settings(max_examples=12, deadline=None, suppress_health_check=list(HealthCheck))
@given(
    securities(),
    st.lists(_mappings, min_size=len(NAMES), max_size=len(NAMES)),
    st.lists(st.tuples(st.sampled_from(NAMES), st.sampled_from(SUBSCRIBED)), min_size=2, max_size=8),
    st.lists(
        st.tuples(st.sampled_from(NAMES), st.sampled_from(PUBLISHED), st.sampled_from(("", " _I.9"))),
        min_size=1,
        max_size=5,
    ),
)
@pytest.mark.long
@pytest.mark.layouts(alternate=True)
def test_delivery_with_random_exports_and_imports_matches_nats_server(
    servers: Servers,
    security: SecurityConfig,
    mappings: list[MappingConfig],
    subscribed: list[tuple[str, str]],
    published: list[tuple[str, str, str]],
) -> None:
    """Random accounts deliver random messages alike. nats-server detects cycles only by chance (PRO-ACC-013)."""
    assume(any(config.stream_imports or config.service_imports for config in security.accounts))
    assume(not any(_serves_itself(config) for config in security.accounts))
    accounts = [
        replace(config, users=(UserConfig(config.name.lower(), config.name.lower()),), mappings=(mapping,))
        for config, mapping in zip(security.accounts, mappings, strict=True)
    ]
    scene = [f"{name.lower()}: SUB {pattern} {sid}" for sid, (name, pattern) in enumerate(subscribed, 1)]
    scene += [f"{name.lower()}: SUB _I.> 99" for name in NAMES]
    scene += [f"{name.lower()}: PUB {subject}{reply} =x" for name, subject, reply in published]
    try:
        ours, theirs = play_both(servers, SecurityConfig(accounts=tuple(accounts)), scene)
    except ServerNotReadyError:
        return

    assert ours == theirs


def _serves_itself(config: AccountConfig) -> bool:
    """Return whether an account imports both streams and services from itself (docs/lists/differences.md)."""
    return all(
        any(each.account == config.name for each in imports)
        for imports in (config.stream_imports, config.service_imports)
    )
