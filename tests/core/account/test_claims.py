"""Any JWT is either parsed or refused, and no claims or service responses can harm the server."""

import contextlib
import json
from typing import Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from refjs.core.account.claims.account_errors import find_account_errors
from refjs.core.account.claims.callout_claims import read_callout_response
from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.claim_token import (
    read_account_jwt,
    read_activation_jwt,
    read_operator_jwt,
    read_user_jwt,
)
from refjs.core.account.claims.claimed_config import config_from_claims
from refjs.core.account.claims.jwt import encode_base64url, encode_jwt
from refjs.core.account.config import SecurityConfig, TrustConfig
from refjs.core.account.external_services import ExternalServices, MemoryClaims
from refjs.core.engine.options import BrokerOptions
from refjs.server.machine.crypto import LibraryCrypto
from refjs.server.machine.zones import KnownZones
from refjs.testing.identities import (
    JETSTREAM,
    UNLIMITED,
    account_key,
    account_token,
    operator_key,
    operator_token,
    user_key,
    user_token,
)
from refjs.testing.virtual import VirtualServer

OPERATOR: Final = operator_key()
ACCOUNT: Final = account_key()
OTHER: Final = account_key()
BYSTANDER: Final = account_key()
USER: Final = user_key()
VERIFY: Final = LibraryCrypto().signature_matches

NAMES: Final = (
    *("limits", "exports", "imports", "signing_keys", "revocations", "default_permissions", "mappings", "trace"),
    *("authorization", "tags", "pub", "sub", "resp", "src", "times", "times_location", "subs", "payload", "data"),
    *("allowed_connection_types", "issuer_account", "type", "version", "subject", "account", "local_subject", "to"),
    *("token", "token_req", "service_latency", "sampling", "results", "response_type", "account_token_position"),
    *("tiered_limits", "R1", "mem_storage", "streams", "kind", "key", "template", "allow", "deny", "start", "end"),
    *("weight", "cluster", "accounts", "jwt", "error", "ttl", "max", "bearer_token", "conn", "wildcards"),
)
SCALARS = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(),
    st.floats(allow_nan=False, allow_infinity=False),
    st.text(max_size=12),
    st.sampled_from(
        ["a.>", "*", "{{name()}}", "x.{{tag(a)}}", "stream", "service", "headers", "50%", "10.0.0.0/8", "12:00:00", ">"]
    ),
    st.just(OTHER.public),
)
JSON = st.recursive(
    SCALARS,
    lambda inner: st.one_of(st.lists(inner, max_size=4), st.dictionaries(st.sampled_from(NAMES), inner, max_size=6)),
    max_leaves=25,
)
BODIES = st.dictionaries(st.sampled_from(NAMES), JSON, max_size=8)
SUBJECTS = st.one_of(
    st.text(max_size=8), st.sampled_from(["a", "a.*", "b.>", "$1", "a..b", "", "x y", "$JS.API.>", "wildcard(1)"])
)


def signed(kind: object, body: dict[str, object], **claims: object) -> str:
    """Return a JWT with an arbitrary body, signed by the account."""
    payload = {"iss": ACCOUNT.public, "sub": USER.public, "nats": {"type": kind, "version": 2, **body}, **claims}
    return encode_jwt(json.dumps(payload).encode(), ACCOUNT.sign)


@settings(max_examples=150)
@given(st.sampled_from(["account", "user", "activation", "operator", "authorization_response"]), BODIES)
@pytest.mark.long
def test_arbitrary_signed_claims_are_parsed_or_refused(kind: str, body: dict[str, object]) -> None:
    """Each reader either parses a signed JWT or raises ``ClaimsError``."""
    text = signed(kind, body)
    for read in (read_user_jwt, read_activation_jwt, read_operator_jwt, read_callout_response):
        with contextlib.suppress(ClaimsError):
            read(text, VERIFY)
    with contextlib.suppress(ClaimsError):
        claims = read_account_jwt(text, VERIFY)
        config_from_claims(claims)
        find_account_errors(claims, VERIFY)


@given(
    st.one_of(
        st.text(),
        st.lists(st.text(max_size=20), min_size=3, max_size=3).map(".".join),
        st.binary().map(encode_base64url),
    )
)
def test_arbitrary_text_is_parsed_as_a_jwt_or_refused(text: str) -> None:
    """Any text is either parsed as a JWT or refused with ``ClaimsError``."""
    with contextlib.suppress(ClaimsError):
        read_user_jwt(text, VERIFY)


EXPORTS = st.fixed_dictionaries(
    {"subject": SUBJECTS, "type": st.sampled_from(["stream", "service"])},
    optional={
        "token_req": st.booleans(),
        "account_token_position": st.integers(-2, 5),
        "service_latency": st.fixed_dictionaries({"results": SUBJECTS, "sampling": st.integers(-5, 200)}),
        "response_threshold": st.integers(-5, 1 << 40),
    },
)
IMPORTS = st.fixed_dictionaries(
    {"subject": SUBJECTS, "type": st.sampled_from(["stream", "service"]), "account": st.just(OTHER.public)},
    optional={"to": SUBJECTS, "local_subject": SUBJECTS, "share": st.booleans()},
)
MAPPINGS = st.dictionaries(
    SUBJECTS,
    st.lists(st.fixed_dictionaries({"subject": SUBJECTS, "weight": st.integers(-5, 200)}), max_size=3),
    max_size=3,
)
PERMISSIONS = st.fixed_dictionaries(
    {}, optional={"allow": st.lists(SUBJECTS, max_size=2), "deny": st.lists(SUBJECTS, max_size=2)}
)


@settings(deadline=None, max_examples=50)
@given(
    exports=st.lists(EXPORTS, max_size=3),
    imports=st.lists(IMPORTS, max_size=3),
    mappings=MAPPINGS,
    publish=PERMISSIONS,
    subscribe=PERMISSIONS,
    limits=st.dictionaries(st.sampled_from(sorted({*UNLIMITED, *JETSTREAM})), st.integers(-5, 5)),
)
def test_server_keeps_serving_others_under_arbitrary_claims(
    exports: list[object],
    imports: list[object],
    mappings: dict[str, object],
    publish: dict[str, object],
    subscribe: dict[str, object],
    limits: dict[str, object],
) -> None:
    """Whatever the claims of an account and its user are, the server still responds to other accounts."""
    bounds = {**UNLIMITED, **JETSTREAM, **limits, "wildcards": True}
    tokens = (
        (ACCOUNT.public, account_token(ACCOUNT, OPERATOR, imports=imports, mappings=mappings, limits=bounds)),
        (OTHER.public, account_token(OTHER, OPERATOR, exports=exports)),
        (BYSTANDER.public, account_token(BYSTANDER, OPERATOR)),
    )
    security = SecurityConfig(trust=TrustConfig(operators=(operator_token(OPERATOR),)))
    outside = ExternalServices(MemoryClaims(tokens), zones=KnownZones())
    server = VirtualServer(BrokerOptions(security=security), crypto=LibraryCrypto(), outside=outside)
    claims = {"iat": 1}
    text = user_token(USER, ACCOUNT, bearer_token=True, pub=publish, sub=subscribe, claims=claims)
    client = server.connect()
    client.send(b'CONNECT {"verbose":false,"jwt":"%b"}\r\n' % text.encode())
    client.send(b"SUB > 1\r\nSUB a 2\r\nPUB a r 1\r\n!\r\nPUB b.c r 1\r\n!\r\nPUB $JS.API.INFO a 0\r\n\r\n")
    other = server.connect()
    other.receive()
    plain = user_token(USER, BYSTANDER, bearer_token=True, claims=claims)
    other.send(b'CONNECT {"verbose":false,"jwt":"%b"}\r\nPING\r\n' % plain.encode())
    assert other.receive() == b"PONG\r\n"
    server.broker.check_invariants()
