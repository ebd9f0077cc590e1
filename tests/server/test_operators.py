"""Operator mode in the server: conflicting configurations, JWT directories, keys and time zones."""

import os
import time
from dataclasses import replace
from pathlib import Path

import pytest

from refjs.configuration.options import ResolverConfig, ResolverKind, ServerOptions
from refjs.configuration.values import ConfigError
from refjs.core.account.claims.nkey import Role, is_public_key
from refjs.core.account.config import AccountConfig, CalloutConfig, SecurityConfig, UserConfig
from refjs.core.types.units import HOUR, SECOND
from refjs.server.claim_files import FULL, ClaimFiles
from refjs.server.identity import ServerKeys
from refjs.server.listen import StartError
from refjs.server.log.logs import Log
from refjs.server.machine.crypto import LibraryCrypto
from refjs.server.machine.zones import KnownZones
from refjs.server.operators import open_claim_store, with_trusted_operators
from refjs.server.settings.top import read_config
from refjs.testing.identities import account_key, account_token, operator_key, operator_token, user_key, user_token
from tests.support.saved_files import ways_to_save

OPERATOR = operator_key()
SYSTEM = account_key()
TRUSTED = ResolverConfig(operators=(operator_token(OPERATOR, system_account=SYSTEM.public),), kind=ResolverKind.MEMORY)
SILENT = replace(TRUSTED, operators=(operator_token(OPERATOR),))
PLAIN = ServerOptions(resolver=TRUSTED)
VERIFY = LibraryCrypto().signature_matches


@pytest.mark.req("CFG-TOP-008")
def test_system_account_must_match_the_operator_jwt() -> None:
    """The operator's claims may name the system account, and the configuration must not contradict them."""
    assert with_trusted_operators(PLAIN, VERIFY).system_account == SYSTEM.public
    other = SecurityConfig(system_account=account_key().public)
    assert (
        with_trusted_operators(ServerOptions(security=other, resolver=SILENT), VERIFY).system_account
        == other.system_account
    )
    with pytest.raises(StartError, match="system_account in config and operator JWT must be identical"):
        with_trusted_operators(replace(PLAIN, security=other), VERIFY)
    assert with_trusted_operators(ServerOptions(), VERIFY).trust is None


@pytest.mark.req("CFG-TOP-008", "PRO-AUT-017", "PRO-AUT-018")
@pytest.mark.parametrize(
    ("security", "resolver", "text"),
    [
        (SecurityConfig(accounts=(AccountConfig("A"),)), TRUSTED, "operators do not allow Accounts to be configured"),
        (SecurityConfig(users=(UserConfig("a", "b"),)), TRUSTED, "operators do not allow users to be configured"),
        (SecurityConfig(callout=CalloutConfig("A", "A")), TRUSTED, "operators do not allow authorization callouts"),
        (SecurityConfig(no_auth_user="x"), TRUSTED, "no_auth_user not compatible with Trusted Operator"),
        (SecurityConfig(system_account="SYS"), SILENT, "will only fetch valid account keys"),
        (
            SecurityConfig(),
            replace(TRUSTED, trusted_keys=(OPERATOR.public,)),
            "conflicting options for 'TrustedKeys' and 'TrustedOperators'",
        ),
        (
            SecurityConfig(),
            ResolverConfig(trusted_keys=(OPERATOR.public,), kind=ResolverKind.FULL),
            "the system account needs to be specified",
        ),
        (
            SecurityConfig(),
            replace(TRUSTED, default_sentinel=user_token(user_key(), SYSTEM)),
            "default sentinel must be a bearer token",
        ),
    ],
)
def test_settings_that_conflict_with_operator_mode_fail_startup(
    security: SecurityConfig, resolver: ResolverConfig, text: str
) -> None:
    """A setting that cannot be combined with operators is rejected with nats-server's message."""
    with pytest.raises(StartError, match=text):
        with_trusted_operators(ServerOptions(security=security, resolver=resolver), VERIFY)


@pytest.mark.req("CFG-TOP-008")
def test_url_resolver_is_rejected_as_unsupported() -> None:
    """A resolver that refjs does not support is not silently ignored."""
    log = Log("")
    with pytest.raises(StartError, match="a URL as the account resolver is not supported by refjs"):
        open_claim_store(ResolverConfig(kind=ResolverKind.URL, url="http://x"), log)


def files(directory: Path, kind: ResolverKind = ResolverKind.FULL, **options: object) -> ClaimFiles:
    """Return a store in ``directory``."""
    config = ResolverConfig(kind=kind, directory=str(directory))
    return ClaimFiles(replace(config, **options))  # type: ignore[arg-type]  # as given


@pytest.mark.req("CFG-TOP-008")
def test_resolver_directory_keeps_jwts_across_a_restart(tmp_path: Path) -> None:
    """Another store on the same directory finds a saved JWT, and a preloaded JWT does not replace it."""
    account = account_key()
    first, second = (account_token(account, OPERATOR, name=name) for name in "ab")
    assert files(tmp_path).save(account.public, first) == ""
    again = files(tmp_path, preload=((account.public, second),))
    assert (again.load(account.public), again.accounts()) == (first, [account.public])
    assert [path.name for path in tmp_path.iterdir()] == [f"{account.public}.jwt"]


@pytest.mark.req("CFG-TOP-008")
def test_manually_copied_jwt_files_are_read_in_any_encoding(tmp_path: Path) -> None:
    """A JWT is read however its file was saved, bare or decorated by nsc. An invalid file raises no error."""
    account = account_key()
    token, path = account_token(account, OPERATOR), tmp_path / f"{account.public}.jwt"
    decorated = f"-----BEGIN NATS ACCOUNT JWT-----\n{token}\n------END NATS ACCOUNT JWT------\n"
    for text in (f"{token}\n", decorated):
        for name, data in ways_to_save(text):
            path.write_bytes(data)
            assert files(tmp_path).load(account.public) == token, name
    path.write_bytes(b"\xff\xe4\x00")
    assert files(tmp_path).load(account.public) != token


@pytest.mark.req("CFG-TOP-008")
def test_full_resolver_at_its_limit_rejects_new_accounts(tmp_path: Path) -> None:
    """At the limit, no new JWT is stored, but existing JWTs can be updated."""
    store, keys = files(tmp_path, limit=2), [account_key().public for _ in range(3)]
    assert [store.save(key, "x") for key in keys] == ["", "", FULL]
    assert store.save(keys[0], "y") == ""
    assert store.load(keys[0]) == "y"


@pytest.mark.req("CFG-TOP-008")
def test_cache_resolver_evicts_the_oldest_and_expired_jwts(tmp_path: Path) -> None:
    """A cache evicts the oldest JWT to make room, and keeps no JWT beyond its TTL."""
    store, keys = files(tmp_path, ResolverKind.CACHE, limit=2, ttl=HOUR), [account_key().public for _ in range(3)]
    for age, key in zip((30, 20, 0), keys, strict=True):
        store.save(key, "x")
        os.utime(tmp_path / f"{key}.jwt", (time.time() - age,) * 2)
    assert store.accounts() == sorted(keys[1:])
    os.utime(tmp_path / f"{keys[1]}.jwt", (time.time() - 3700,) * 2)
    assert (store.load(keys[1]), store.load(keys[2])) == ("", "x")


def test_account_name_cannot_traverse_out_of_the_jwt_directory(tmp_path: Path) -> None:
    """A name that is not an account key gives access to no file."""
    (tmp_path / "secret.jwt").write_text("x")
    store = files(tmp_path / "jwt")
    assert store.load("../secret") == ""


@pytest.mark.req("PRO-AUT-006")
def test_xkey_message_is_decrypted_only_by_its_recipient() -> None:
    """Only the recipient can decrypt a box, and only with the sender's key. Malformed boxes are rejected."""
    ours, theirs, other = ServerKeys(), ServerKeys(), ServerKeys()
    box = ours.encrypt_for_xkey(b"hello", theirs.xkey)
    assert theirs.decrypt_from_xkey(box, ours.xkey) == b"hello"
    assert [other.decrypt_from_xkey(box, ours.xkey), theirs.decrypt_from_xkey(box, other.xkey)] == [None, None]
    assert [theirs.decrypt_from_xkey(data, ours.xkey) for data in (b"", b"xkv1", b"abcd" + box[4:], box[:-1])] == [
        None
    ] * 4
    assert theirs.decrypt_from_xkey(box, "X") is None
    assert is_public_key(ours.public, Role.SERVER)


@pytest.mark.req("PRO-AUT-004")
def test_time_zone_offsets_follow_daylight_saving() -> None:
    """A zone's UTC offset depends on the date. An invalid zone name has no offset."""
    winter, summer = 1_700_000_000 * SECOND, 1_720_000_000 * SECOND
    zones = KnownZones()
    assert [zones.offset("Europe/Berlin", now) for now in (winter, summer)] == [3600, 7200]
    assert [zones.offset(name, winter) for name in ("", "UTC")] == [0, 0]
    assert [zones.offset(name, winter) for name in ("No/Where", "../../etc/passwd", "America", "a\0b")] == [None] * 4


@pytest.mark.req("PRO-AUT-019")
def test_a_preloaded_jwt_replaces_only_an_older_one(tmp_path: Path) -> None:
    """At startup, a preloaded JWT replaces an older stored JWT. It replaces neither a newer one nor a deletion."""
    account = account_key()
    jwts = [account_token(account, OPERATOR, claims={"iat": second}) for second in (1, 2, 3)]

    def start(jwt: str) -> ClaimFiles:
        return files(tmp_path, preload=((account.public, jwt),), allow_delete=True)

    assert [start(jwts[index]).load(account.public) for index in (0, 1, 0)] == [jwts[0], jwts[1], jwts[1]]
    assert start(jwts[1]).delete(account.public) == ""
    assert [start(jwts[index]).load(account.public) for index in (1, 2)] == ["", jwts[2]]


@pytest.mark.req("PRO-AUT-022")
def test_post_quantum_algorithms_are_not_supported(tmp_path: Path) -> None:
    """A list with only ML-DSA-44 stops the server, and a longer list is refused as unsupported."""
    path = tmp_path / "server.conf"
    path.write_text("allowed_algorithms: [ML-DSA-44]\n")
    with pytest.raises(ConfigError, match="add ed25519-nkey to allowed_algorithms"):
        read_config(str(path))

    path.write_text("allowed_algorithms: [ML-DSA-44, ed25519-nkey]\n")
    with pytest.raises(ConfigError, match="ML-DSA-44 is not supported by refjs: remove that algorithm"):
        read_config(str(path))
