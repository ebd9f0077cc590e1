"""Operator mode: which claims admit a user, with which permissions, and for how long."""

import json

import pytest

from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.permission_errors import find_permission_errors
from refjs.core.account.config import Permissions, SubjectRule, TrustConfig
from refjs.core.types.units import HOUR, SECOND
from refjs.testing.identities import (
    UNLIMITED,
    Key,
    account_key,
    account_token,
    operator_key,
    operator_token,
    scoped_user_token,
    user_key,
    user_token,
)
from tests.core.broker.operator_world import NOW, World, enters, login, someone


@pytest.mark.req("PRO-AUT-004", "PRO-INF-005")
def test_valid_jwt_and_nonce_signature_admit_the_user() -> None:
    """A user with a JWT signed by its account and a valid nonce signature joins that account."""
    world = World()
    token, key = someone(world)
    client = login(world.serve(), token, key)
    client.send(b"PING\r\n")
    info = json.loads(client.receive().partition(b"INFO ")[2])
    assert info["remote_account"] == world.account.public


@pytest.mark.req("PRO-AUT-004", "PRO-AUT-009")
@pytest.mark.parametrize(
    ("claims", "body"),
    [
        ({"exp": NOW - 1}, {}),
        ({"nbf": NOW + 1}, {}),
        ({}, {"src": ["10.0.0.0/8", "::1/128"]}),
        ({}, {"src": ["no network"]}),
        ({}, {"src": ["127.0.0.1"]}),
        ({}, {"times": [{"start": "00:00:00", "end": "00:00:01"}]}),
        ({}, {"times": [{"start": "00:00:00", "end": "23:59:59"}], "times_location": "Nowhere/Else"}),
        ({}, {"allowed_connection_types": ["WEBSOCKET"]}),
        ({}, {"proxy_required": True}),
    ],
)
def test_user_is_rejected_if_its_claims_forbid_the_connection(
    claims: dict[str, object], body: dict[str, object]
) -> None:
    """A user is rejected if its JWT is not currently valid, or is for another network, time of day or listener."""
    world = World()
    key = user_key()
    assert not enters(world.serve(), world.user(key, **{"claims": claims, **body}), key)


@pytest.mark.req("PRO-AUT-004", "PRO-AUT-009")
@pytest.mark.parametrize(
    ("claims", "body"),
    [
        ({"exp": NOW + 10, "nbf": NOW}, {}),
        ({}, {"src": ["127.0.0.0/8"]}),
        ({}, {"times": [{"start": "22:00:00", "end": "23:00:00"}]}),
        ({}, {"times": [{"start": "21:00:00", "end": "02:00:00"}]}),
        ({}, {"times": [{"start": "23:00:00", "end": "23:30:00"}], "times_location": "Europe/Berlin"}),
        ({}, {"allowed_connection_types": ["websocket", "standard"]}),
    ],
)
def test_user_is_admitted_if_its_claims_allow_the_connection(
    claims: dict[str, object], body: dict[str, object]
) -> None:
    """A user is admitted if its JWT is valid for this address, this time (22:13:20 UTC) and this listener."""
    world = World()
    key = user_key()
    assert enters(world.serve(), world.user(key, **{"claims": claims, **body}), key)


@pytest.mark.req("PRO-AUT-004")
def test_the_nonce_must_be_signed_by_the_user() -> None:
    """A missing, foreign or malformed signature is rejected, unless the JWT is a bearer token."""
    world = World()
    server = world.serve()
    token, key = someone(world)
    assert not enters(server, token, None)
    assert not enters(server, token, user_key())
    assert login(server, token, None, sig="!").closed
    assert enters(server, token, key)
    assert enters(server, someone(world, bearer_token=True)[0], None)


@pytest.mark.req("PRO-AUT-004")
def test_disallow_bearer_rejects_bearer_tokens() -> None:
    """An account with ``disallow_bearer`` rejects bearer tokens and still admits other users."""
    world = World(limits={**UNLIMITED, "disallow_bearer": True})
    server = world.serve()
    assert not enters(server, someone(world, bearer_token=True)[0], None)
    assert enters(server, *someone(world))


@pytest.mark.req("PRO-AUT-004")
@pytest.mark.parametrize("token", ["", "x", "a.b.c"])
def test_missing_or_malformed_jwt_is_rejected(token: str) -> None:
    """A client without a parsable JWT is rejected, even if it sends a user name and a password."""
    server = World().serve()
    assert not enters(server, token, None)
    assert login(server, token, None, user="a", **{"pass": "b"}).closed


@pytest.mark.req("PRO-AUT-004")
def test_users_of_unknown_or_untrusted_accounts_are_rejected() -> None:
    """A user is rejected if its account is unknown or is not signed by a trusted operator."""
    world = World()
    unknown, key = account_key(), user_key()
    world.kept[unknown.public] = account_token(unknown, operator_key())
    server = world.serve()
    assert not enters(server, user_token(key, account_key()), key)
    assert not enters(server, user_token(key, unknown), key)
    assert not enters(server, account_token(world.account, world.operator), key)
    assert enters(server, world.user(key), key)


@pytest.mark.req("PRO-AUT-004")
@pytest.mark.parametrize("claims", [{"exp": NOW - 1}, {"nbf": NOW + 1}, {"sub": account_key().public}])
def test_user_is_rejected_if_its_account_jwt_is_invalid(claims: dict[str, object]) -> None:
    """A user is rejected if the account JWT has expired, is not valid yet or belongs to another account."""
    world = World()
    world.kept[world.account.public] = account_token(world.account, world.operator, claims=claims)
    assert not enters(world.serve(), *someone(world))


@pytest.mark.req("PRO-AUT-004", "PRO-AUT-018")
@pytest.mark.parametrize("strict", [True, False])
def test_operator_signing_key_can_issue_accounts(*, strict: bool) -> None:
    """An operator's signing key can sign accounts. Its own key can too, unless signing key usage is strict."""
    world = World()
    signer, other = operator_key(), account_key()
    operator = operator_token(world.operator, signing_keys=[signer.public], strict_signing_key_usage=strict)
    world.trust = TrustConfig(operators=(operator,))
    world.kept[world.system.public] = account_token(world.system, signer)
    world.kept[other.public] = account_token(other, signer)
    server, key = world.serve(), user_key()
    assert enters(server, user_token(key, other), key)
    assert enters(server, world.user(key), key) is not strict


@pytest.mark.req("PRO-AUT-004")
def test_user_issued_by_a_signing_key_needs_issuer_account() -> None:
    """A user signed by an account's signing key is admitted only if its JWT names that account."""
    signer, key = account_key(), user_key()
    world = World(signing_keys=[signer.public])
    server = world.serve()
    assert enters(server, user_token(key, signer, issuer_account=world.account.public), key)
    assert not enters(server, user_token(key, signer), key)
    assert not enters(server, user_token(key, account_key(), issuer_account=world.account.public), key)


@pytest.mark.req("CFG-TOP-008")
def test_trusted_keys_work_without_an_operator_jwt() -> None:
    """An account signed by a configured trusted key is accepted like one signed by an operator."""
    world = World()
    world.trust = TrustConfig(trusted_keys=(world.operator.public,))
    assert enters(world.serve(), *someone(world))


@pytest.mark.req("CFG-TOP-008", "PRO-AUT-017")
def test_pinned_accounts_exclude_others_except_the_system_account() -> None:
    """If accounts are pinned, users of all other accounts except the system account are rejected."""
    world = World()
    world.trust = TrustConfig(operators=world.trust.operators, pinned_accounts=frozenset({account_key().public}))
    server, key = world.serve(), user_key()
    assert not enters(server, world.user(key), key)
    assert enters(server, user_token(key, world.system), key)


@pytest.mark.req("CFG-TOP-008", "PRO-AUT-017")
def test_client_without_a_jwt_uses_the_default_sentinel() -> None:
    """A client that presents no JWT logs in as the default sentinel."""
    world = World()
    token = someone(world, bearer_token=True)[0]
    world.trust = TrustConfig(operators=world.trust.operators, default_sentinel=token)
    assert enters(world.serve(), "", None)


@pytest.mark.req("PRO-AUT-018", "CFG-TOP-008")
def test_invalid_trust_configuration_prevents_startup() -> None:
    """Startup fails on an invalid trusted key, a required newer server version or an untrusted system account."""
    world = World()
    world.trust = TrustConfig(trusted_keys=("x",))
    with pytest.raises(ClaimsError, match='trusted Keys "x" are required to be a valid public operator nkey'):
        world.serve()
    world.trust = TrustConfig(operators=(operator_token(world.operator, assert_server_version="9.0.0"),))
    with pytest.raises(ClaimsError, match="expected major version 9 > server major version 2"):
        world.serve()
    world.trust = TrustConfig(operators=(operator_token(operator_key()),))
    with pytest.raises(ClaimsError, match="error resolving system account: account validation failed"):
        world.serve()


# -- rights and limits ---------------------------------------------------------------------------------------------


def allowed(world: World, token: str, key: Key, subjects: list[str]) -> list[str]:
    """Return those of ``subjects`` on which the user may publish."""
    client = login(world.serve(), token, key)
    refused = []
    for subject in subjects:
        client.send(f"PUB {subject} 0\r\n\r\n".encode())
        refused.append(b"Permissions Violation for Publish" in client.receive())
    assert not client.closed
    return [subject for subject, no in zip(subjects, refused, strict=True) if not no]


@pytest.mark.req("PRO-AUT-004", "PRO-PRM-001")
def test_jwt_publish_permissions_are_enforced() -> None:
    """Publishing is allowed and denied as the user's JWT specifies."""
    world = World()
    token, key = someone(world, pub={"allow": ["a.>"], "deny": ["a.b"]})
    assert allowed(world, token, key, ["a.a", "a.b", "b"]) == ["a.a"]


@pytest.mark.req("PRO-PRM-008")
def test_default_permissions_apply_to_users_without_their_own() -> None:
    """The account's default permissions apply only to users whose JWTs have no permissions at all."""
    world = World(default_permissions={"pub": {"deny": ["d"]}})
    assert allowed(world, *someone(world), ["d", "e"]) == ["e"]
    assert allowed(world, *someone(world, sub={"deny": ["x"]}), ["d", "e"]) == ["d", "e"]


@pytest.mark.req("PRO-AUT-011")
def test_an_empty_allow_list_beside_a_deny_list_forbids_publishing() -> None:
    """The rule holds for a user's own permissions and for an account's defaults, but not without a deny list."""
    world, rule = World(), {"allow": [], "deny": ["d"]}
    assert allowed(world, *someone(world, pub=rule), ["d", "e"]) == []
    assert allowed(world, *someone(world, pub={"allow": []}), ["d", "e"]) == ["d", "e"]
    world = World(default_permissions={"pub": rule})
    assert allowed(world, *someone(world), ["d", "e"]) == []


@pytest.mark.req("PRO-PRM-009")
@pytest.mark.parametrize(
    ("side", "entry", "fault"),
    [
        ("sub", "y q", ""),
        ("pub", "y q", 'Permission Subject "y q" is not allowed to contain queue'),
        ("sub", "y q r", 'Permission Subject "y q r" contains too many spaces'),
        ("pub", "", "subject cannot be empty"),
        ("pub", "y.", 'subject "y." cannot start or end with a `.`'),
        ("sub", "q y..z", 'subject "y..z" cannot contain consecutive `.`'),
    ],
)
def test_jwt_with_an_invalid_permission_subject_is_rejected(side: str, entry: str, fault: str) -> None:
    """A user is rejected if a permission entry in its JWT is not a valid subject."""
    world = World()
    token, key = someone(world, **{side: {"deny": [entry]}})

    assert enters(world.serve(), token, key) is (fault == "")
    rule = SubjectRule((), (entry,))
    claimed = Permissions(publish=rule) if side == "pub" else Permissions(subscribe=rule)
    assert find_permission_errors(claimed) == ([fault] if fault else [])


@pytest.mark.req("PRO-AUT-011")
def test_user_payload_and_subscription_limits_are_enforced() -> None:
    """The JWT's payload limit is announced in INFO and enforced, and its subscription limit is enforced."""
    world = World()
    token, key = someone(world, subs=2, payload=5)
    client = login(world.serve(), token, key)
    client.send(b"PING\r\n")
    assert b'"max_payload":5,' in client.receive()
    client.send(b"SUB a 1\r\nSUB b 2\r\nSUB c 3\r\n")
    assert client.receive() == b"-ERR 'maximum subscriptions exceeded'\r\n"
    client.send(b"PUB x 6\r\n123456\r\n")
    assert client.receive() == b"-ERR 'Maximum Payload Violation'\r\n"
    assert client.closed


@pytest.mark.req("PRO-ACC-006")
def test_account_connection_and_payload_limits_are_enforced() -> None:
    """The limits in the account JWT apply to its users in total (connections) and individually (payload)."""
    world = World(limits={**UNLIMITED, "conn": 1, "payload": 3})
    server = world.serve()
    first = login(server, *someone(world))
    second = login(server, *someone(world))
    assert second.receive() == b"-ERR 'maximum account active connections exceeded'\r\n"
    first.send(b"PUB x 4\r\n1234\r\n")
    assert first.receive() == b"-ERR 'Maximum Payload Violation'\r\n"


# -- scoped signing keys -------------------------------------------------------------------------------------------


@pytest.mark.req("PRO-AUT-014")
@pytest.mark.parametrize(
    ("rule", "subjects", "expected"),
    [
        ({"allow": ["x.{{name()}}"]}, ["x.bob", "x.y"], ["x.bob"]),
        ({"allow": ["x.{{ NAME() }}.>"]}, ["x.bob.1", "x.bob"], ["x.bob.1"]),
        ({"allow": ["p{{account-name()}}q"]}, ["pACCq", "p"], ["pACCq"]),
        ({"allow": ["x.{{tag(A)}}.{{tag(b)}}"]}, ["x.1.3", "x.2.4", "x.3.1"], ["x.1.3", "x.2.4"]),
        ({"allow": ["x.{{account-tag(reg)}}"]}, ["x.eu", "x.us"], ["x.eu"]),
        ({"allow": ["x.{{tag(none)}}", "y"]}, ["x.1", "y"], ["y"]),
        ({"allow": ["x.{{tag(none)}}"]}, ["x.1", "y"], []),
        ({"allow": ["x.{{tag(blank)}}", "y"]}, ["x.1", "y"], ["y"]),
        ({"deny": ["x.{{tag(a)}}"]}, ["x.1", "x.2", "x.3"], ["x.3"]),
    ],
)
def test_scoped_signing_key_applies_its_permission_template(
    rule: dict[str, object], subjects: list[str], expected: list[str]
) -> None:
    """A user signed by a scoped key gets the template's permissions, with the placeholders filled in."""
    signer, key = account_key(), user_key()
    template = {"pub": rule, "sub": {}, "subs": -1, "data": -1, "payload": -1}
    world = World(signing_keys=[{"kind": "user_scope", "key": signer.public, "template": template}], tags=["reg:eu"])
    tags = ["a:1", "a:2", "b:3", "b:4", "blank: "]
    token = scoped_user_token(key, signer, world.account.public, name="bob", tags=tags)
    assert allowed(world, token, key, subjects) == expected


@pytest.mark.req("PRO-AUT-014")
@pytest.mark.parametrize(
    ("rule", "body"),
    [
        ({"allow": ["x.{{unknown()}}"]}, {}),
        ({"deny": ["x.{{tag(none)}}"]}, {}),
        ({}, {"subs": -1}),
        ({}, {"pub": {"allow": ["a"]}}),
        ({}, {"bearer_token": True}),
    ],
)
def test_scoped_user_with_own_limits_or_bad_template_is_rejected(
    rule: dict[str, object], body: dict[str, object]
) -> None:
    """A scoped user is rejected if it has its own limits, or if a template placeholder cannot be resolved."""
    signer, key = account_key(), user_key()
    template = {"pub": rule, "sub": {}, "subs": -1, "data": -1, "payload": -1}
    world = World(signing_keys=[{"kind": "user_scope", "key": signer.public, "template": template}])
    assert not enters(world.serve(), scoped_user_token(key, signer, world.account.public, **body), key)


# -- the end -------------------------------------------------------------------------------------------------------


@pytest.mark.req("PRO-AUT-004")
@pytest.mark.parametrize(
    ("claims", "body", "seconds"),
    [
        ({"exp": NOW + 5}, {}, 5),
        ({"exp": NOW + 3600}, {"times": [{"start": "22:00:00", "end": "22:14:00"}]}, 40),
        ({"exp": NOW + 5}, {"times": [{"start": "21:00:00", "end": "02:00:00"}]}, 5),
    ],
)
def test_user_is_disconnected_at_jwt_expiry_or_end_of_time_window(
    claims: dict[str, object], body: dict[str, object], seconds: int
) -> None:
    """A connection is closed when its user's JWT expires, or when the allowed time of day ends."""
    world, key = World(), user_key()
    server = world.serve()
    client = login(server, world.user(key, **{"claims": claims, **body}), key)
    server.advance(seconds * SECOND - 1)
    assert not client.closed
    server.advance(1)
    assert client.receive() == b"-ERR 'User Authentication Expired'\r\n"
    assert (client.closed, client.close_reason) == (True, "Authentication Expired")


@pytest.mark.req("PRO-AUT-004")
def test_account_expiry_disconnects_and_rejects_its_users() -> None:
    """When an account's JWT expires, its connections are closed and new ones are rejected."""
    world = World()
    world.kept[world.account.public] = account_token(world.account, world.operator, claims={"exp": NOW + 5})
    server = world.serve()
    client, system = login(server, *someone(world)), user_key()
    other = login(server, user_token(system, world.system), system)
    server.advance(5 * SECOND)
    assert client.receive() == b"-ERR 'Account Authentication Expired'\r\n"
    assert client.closed
    assert not other.closed
    server.advance(SECOND)
    assert not enters(server, *someone(world))


@pytest.mark.req("PRO-AUT-004")
def test_user_without_an_expiry_stays_connected() -> None:
    """A connection whose claims have no expiry is not closed."""
    world = World()
    server = world.serve()
    client = login(server, *someone(world))
    for _ in range(60):
        server.advance(HOUR // 60)
        client.send(b"PONG\r\n")
    assert not client.closed
