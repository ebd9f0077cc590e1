"""Account subject mappings work the same on refjs and on nats-server."""

import pytest

from refjs.core.account.config import (
    AccountConfig,
    JetStreamLimits,
    MappingConfig,
    MapTarget,
    Permissions,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    SubjectRule,
    UserConfig,
)
from tests.differential.accounts.scenes import play_both
from tests.differential.layouts.pool import Servers

pytestmark = pytest.mark.peer
WITHOUT_JWTS = ("standalone", "cluster", "callout", "leaf")
"""An account JWT cannot contain some of the mappings below."""


def _mapping(source: str, *targets: MapTarget) -> MappingConfig:
    return MappingConfig(source, targets)


_MAPPED = SecurityConfig(
    accounts=(
        AccountConfig(
            "A",
            users=(UserConfig("a", "a"),),
            jetstream=JetStreamLimits(),
            mappings=(
                _mapping("foo", MapTarget("bar")),
                _mapping("w.*", MapTarget("v.$1")),
                _mapping("all.>", MapTarget("all2.>")),
                _mapping("none", MapTarget("n", 0)),
                _mapping("self", MapTarget("s", 0), MapTarget("self", 100)),
                _mapping("cl", MapTarget("cl1", 100, "X")),
                _mapping("cl2", MapTarget("cl21", 100, "X"), MapTarget("cl22", 100)),
                _mapping("nothing"),
                _mapping("chain1", MapTarget("chain2")),
                _mapping("chain2", MapTarget("chain3")),
                _mapping("split.*", MapTarget("sp.{{split(1,-)}}")),
                _mapping("parts.*", MapTarget("p.{{partition(10,1)}}.$1")),
                _mapping("to.stream", MapTarget("orders.x")),
                _mapping("$JS.API.INFO", MapTarget("info")),
            ),
        ),
    )
)
_SUBJECTS = (
    *("foo", "w.1", "w.1.2", "all.a.b", "all2.a.b", "none", "self", "cl", "cl2", "nothing", "chain1", "chain2"),
    *("split.--", "split.a-b", "parts.abc", "w."),
)
_SCENE = [
    "a: SUB > 1",
    *[f"a: PUB {subject} =1" for subject in _SUBJECTS],
    "a: PUB foo re.ply =1",
    "a: HPUB foo re.ply =A: b|1",
    "a: UNSUB 1",
    "a: SUB info 2",
    "a: SUB _I.> 3",
    "a: PUB $JS.API.INFO _I.1 =",
    'a: PUB $JS.API.STREAM.CREATE.S _I.2 ={"name":"S","subjects":["orders.>"]}',
    "a: PUB to.stream _I.3 =x",
    'a: PUB $JS.API.STREAM.MSG.GET.S _I.6 ={"seq":1}',
    "a: PUB nobody _I.4 =x",
    "a: PUB foo _I.5 =x",
    "a: PUB nobody foo =x",
    "a: SUB foo 9",
    "a: PUB foo =x",
    "a: SUB bar q 10",
    "a: PUB foo =x",
]


@pytest.mark.req("PRO-ACC-005", "PRO-ACC-010", "CFG-TOP-007", "STR-TRF-002")
@pytest.mark.layouts(*WITHOUT_JWTS)
def test_mappings_apply_to_plain_messages_requests_and_streams(servers: Servers) -> None:
    """Mappings apply in the same way to plain messages, requests and messages for streams."""
    ours, theirs = play_both(servers, _MAPPED, _SCENE)

    assert ours == theirs


@pytest.mark.req("PRO-ACC-005", "PRO-PRM-001")
@pytest.mark.layouts(*WITHOUT_JWTS)
def test_publish_permissions_apply_to_the_mapped_subject(servers: Servers) -> None:
    """A publisher needs permission for the mapped subject, and none for the original subject."""
    foo = Permissions(publish=SubjectRule(("foo",)))
    bar = Permissions(publish=SubjectRule(("bar",)))
    users = (UserConfig("a", "a"), UserConfig("p", "p", permissions=foo), UserConfig("q", "q", permissions=bar))
    security = SecurityConfig(accounts=(AccountConfig("A", users=users, mappings=_MAPPED.accounts[0].mappings),))
    ours, theirs = play_both(servers, security, ["a: SUB > 1", "p: PUB foo =1", "p: PUB bar =1", "q: PUB foo =1"])

    assert ours == theirs


@pytest.mark.req("STR-API-019", "PRO-ACC-014")
def test_request_with_the_servers_domain_is_mapped_to_the_plain_api(servers: Servers) -> None:
    """Permissions, subscribers and JetStream all see a request with the server's domain as a plain API request."""
    plain = Permissions(publish=SubjectRule(("$JS.API.>",)))
    named = Permissions(publish=SubjectRule(("$JS.hub.API.>",)))
    users = (UserConfig("a", "a"), UserConfig("p", "p", permissions=plain), UserConfig("q", "q", permissions=named))
    accounts = (
        AccountConfig("A", users=users, jetstream=JetStreamLimits(), service_exports=(ServiceExport("$JS.API.>"),)),
        AccountConfig("B", users=(UserConfig("b", "b"),)),
        AccountConfig(
            "C", users=(UserConfig("c", "c"),), service_imports=(ServiceImport("A", "$JS.API.>", to="$JS.hub.API.>"),)
        ),
        AccountConfig(
            "D", users=(UserConfig("d", "d"),), service_imports=(ServiceImport("A", "$JS.API.>", to="$JS.to.API.>"),)
        ),
    )
    names = (
        "INFO",
        "INFO.x",
        "STREAM",
        "STREAM.X",
        "STREAM.NAMES",
        "CONSUMER.X",
        "DIRECT.GET.S",
        "$KV.b.k",
        "$KV",
        "FOO",
    )
    scene = [
        *[f"{who}: SUB _I.{who}.> 1" for who in "apqbcd"],
        "a: SUB $JS.*.API.> 2",
        "a: SUB $JS.API.> 3",
        "a: SUB $KV.> 4",
        *[f"a: PUB $JS.hub.API.{name} _I.a.1 =" for name in names],
        *[f"{who}: PUB $JS.hub.API.STREAM.NAMES _I.{who}.1 =" for who in "pqbc"],
        "a: PUB $JS.other.API.INFO _I.a.1 =",
        "a: UNSUB 3",
        "d: PUB $JS.to.API.STREAM.NAMES _I.d.1 =",
        "d: PUB $JS.API.STREAM.NAMES _I.d.1 =",
    ]
    ours, theirs = play_both(servers, SecurityConfig(accounts=accounts), scene, pause=0.02, domain="hub")

    assert ours == theirs
