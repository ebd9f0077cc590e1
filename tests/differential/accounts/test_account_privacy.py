"""An exporter learns no more about another account's users than the import shares, in any kind of message."""

import pytest

from refjs.core.account.config import (
    AccountConfig,
    JetStreamLimits,
    LatencyConfig,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    UserConfig,
)
from tests.differential.accounts.scenes import play_both
from tests.differential.layouts.pool import Servers

pytestmark = pytest.mark.peer

_EXPORTS = (ServiceExport("$JS.API.>"), ServiceExport("ask", latency=LatencyConfig("metric")))


def _importer(name: str, *, share: bool) -> AccountConfig:
    imports = (ServiceImport("A", "$JS.API.>", to="JS.A.>", share=share), ServiceImport("A", "ask", share=share))
    return AccountConfig(name, users=(UserConfig(name.lower(), name.lower()),), service_imports=imports)


_SHARED = SecurityConfig(
    accounts=(
        AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits(), service_exports=_EXPORTS),
        _importer("B", share=False),
        _importer("C", share=True),
    )
)


@pytest.mark.req("PRO-ACC-003", "EVT-ADV-001", "EVT-SYS-008")
@pytest.mark.layouts("standalone", "cluster", "operator", "callout")  # A leaf has no imports to share through.
def test_exporter_sees_the_requesting_user_only_if_the_import_shares(servers: Servers) -> None:
    """Requests, API audits and latency metrics name the account. They name the user only if the import shares."""
    scene = [
        "a: SUB $JS.EVENT.> 1",
        "a: SUB metric 2",
        "a: SUB ask 3",
        *[
            line
            for who in "bc"
            for line in (
                f"{who}: SUB _I.> 1",
                f"{who}: PUB JS.A.STREAM.NAMES _I.1 =",
                f"{who}: PUB ask _I.2 =x",
                "a: PUB LAST =y",
            )
        ],
        'a: HPUB $JS.API.STREAM.NAMES _I.1 =Nats-Request-Info: {"acc":"forged"}|',
    ]
    ours, theirs = play_both(servers, _SHARED, scene, pause=0.03)

    assert ours == theirs
    assert not any('"user":"b"' in note or '"name":"n-b"' in note for note in ours)
    assert any('"name":"n-c"' in note for note in ours)
