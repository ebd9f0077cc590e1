"""A server that has missed an account's update or deletion catches up as soon as it can reach the others."""

from pathlib import Path

import pytest

from refjs.configuration.options import ResolverKind
from refjs.core.cluster.routes.events import PeerFound
from refjs.core.types.units import MINUTE, SECOND, ServerId
from refjs.testing.identities import account_key, account_token, operator_key, token, user_key, user_token
from tests.core.cluster.accounts.operator_net import TRAVEL, OperatorNet, User
from tests.support.cluster_net import EPOCH

FULL, CACHE = ResolverKind.FULL, ResolverKind.CACHE


@pytest.mark.req("PRO-AUT-021")
@pytest.mark.parametrize("kind", [FULL, CACHE])
@pytest.mark.parametrize("hard_delete", [False, True])
def test_server_that_was_down_catches_up_on_account_changes(
    tmp_path: Path, kind: ResolverKind, *, hard_delete: bool
) -> None:
    """It admits an added account, and refuses a closed and a deleted one. The deleted account stays deleted."""
    site = OperatorNet(tmp_path, FULL, FULL, kind, hard_delete=hard_delete)
    closed, deleted, added = site.account(), site.account(), account_key()
    net = site.start()
    assert site.admits(closed) == site.admits(deleted) == [True] * 3
    site.stop("n3")
    site.push(site.jwt(added))
    site.push(site.jwt(closed, {"conn": 0}))
    site.delete(deleted)

    site.resume("n3")

    for _ in range(2):
        assert [site.admits(each) for each in (added, closed, deleted)] == [[True] * 3, [False] * 3, [False] * 3]
        net.run(MINUTE + 2 * SECOND)


@pytest.mark.req("PRO-AUT-021")
def test_both_sides_of_a_partition_catch_up(tmp_path: Path) -> None:
    """After the partition heals, a revocation from the isolated server closes connections on the other servers."""
    site = OperatorNet(tmp_path)
    account = site.account()
    net = site.start()
    user = site.login("n2", account, claims={"iat": 5})
    net.isolate("n1")
    site.push(site.jwt(account, revocations={"*": 6}))
    net.run(10 * SECOND)
    assert not user.closed

    net.heal()
    net.run(3 * SECOND)

    assert user.error == "User Authentication Revoked"


@pytest.mark.req("PRO-AUT-021")
def test_a_lost_update_arrives_with_the_next_interval(tmp_path: Path) -> None:
    """A server that missed an update without losing its routes gets the update within the resolver's interval."""
    site = OperatorNet(tmp_path)
    account = site.account()
    net = site.start()
    net.isolate("n3")
    site.push(site.jwt(account, {"conn": 0}))
    net.heal()
    assert site.admits(account) == [False, False, True]

    net.run(MINUTE)

    assert site.admits(account) == [False] * 3


@pytest.mark.req("PRO-AUT-021")
@pytest.mark.parametrize("names", ["ab", "ba"])
def test_the_later_of_two_jwts_from_one_second_wins(tmp_path: Path, names: str) -> None:
    """The order of the uploads decides, whatever the text of the JWTs."""
    site = OperatorNet(tmp_path)
    account, same = account_key(), {"iat": EPOCH // SECOND}
    site.start()
    jwts = {name: site.jwt(account, {"conn": 0 if name == names[1] else -1}, claims=same) for name in "ab"}
    site.push(jwts[names[0]])
    site.stop("n3")
    site.push(jwts[names[1]])

    site.resume("n3")

    assert site.admits(account) == [False] * 3


@pytest.mark.req("PRO-AUT-021")
def test_an_old_hard_deletion_does_not_undo_an_upload(tmp_path: Path) -> None:
    """A server that missed the upload of a hard-deleted JWT gets the JWT, and does not delete it on the others."""
    site = OperatorNet(tmp_path, hard_delete=True)
    account = site.account()
    net = site.start()
    site.delete(account)
    net.isolate("n3")
    site.push(site.preload[account.public])
    net.run(10 * SECOND)

    net.heal()
    net.run(3 * SECOND)

    assert site.admits(account) == [True] * 3


@pytest.mark.req("PRO-AUT-021")
def test_unknown_account_is_rejected_within_the_lookup_timeout(tmp_path: Path) -> None:
    """An unknown account is refused after all servers have answered, or after the timeout if one is silent."""
    site = OperatorNet(tmp_path)
    net = site.start()
    began = net.now
    assert site.login("n2", account_key()).error == "Authorization Violation"
    assert net.now - began < TRAVEL

    net.isolate("n3")
    assert site.login("n2", account_key()).error == "Authorization Violation"
    assert SECOND < net.now - began < 2 * SECOND


@pytest.mark.req("PRO-AUT-019", "PRO-AUT-021")
def test_replies_to_a_pack_request_are_verified(tmp_path: Path) -> None:
    """A resolver ignores JWTs and deletions that are older, untrusted, malformed or for another account."""
    site = OperatorNet(tmp_path)
    account, other, stranger = account_key(), site.account(), operator_key()
    older = site.jwt(account, {"conn": 0})
    site.preload[account.public] = site.jwt(account)
    net = site.start()
    site.system.sub("$SYS.REQ.CLAIMS.PACK")
    assert net.run_until(lambda: bool(site.system.messages), 2 * MINUTE)
    inbox = site.system.messages[0].reply.decode()
    for line in (
        f"{account.public}|{older}",
        f"{account.public}|{account_token(account, stranger, limits={'conn': 0})}",
        f"{account.public}|{site.jwt(other, {'conn': 0})}",
        f"{account.public}|x",
        "../x|y",
        f"-{account.public}|{token('generic', stranger.public, stranger, {'accounts': [account.public]})}",
        f"-{account.public}|{token('generic', site.operator.public, site.operator, {'accounts': [other.public]})}",
    ):
        site.system.pub(inbox, line.encode())
    net.run(TRAVEL)
    assert site.admits(account) == site.admits(other) == [True] * 3

    site.system.pub(inbox, f"{account.public}|{site.jwt(account, {'conn': 0})}".encode())
    net.run(TRAVEL)
    assert site.admits(account).count(False) == 1


@pytest.mark.req("PRO-AUT-021")
@pytest.mark.parametrize("is_stale", [True, False])
def test_login_to_a_restarted_server_waits_for_the_jwts_of_its_peers(tmp_path: Path, *, is_stale: bool) -> None:
    """A user who was revoked during the downtime is never admitted. The wait ends as soon as the peers answer."""
    site = OperatorNet(tmp_path)
    account = site.account()
    net = site.start()
    site.stop("n3")
    if is_stale:
        site.push(site.jwt(account, revocations={"*": 6}))
    net.isolate("n3")
    net.start("n3")
    user = User(net, "n3", jwt=user_token(user_key(), account, bearer_token=True, claims={"iat": 5}))
    net.run(SECOND // 2)
    assert (user.is_in, user.closed) == (False, False)

    net.heal()
    for other in ("n1", "n2"):
        net.step(other, PeerFound(ServerId("n3")))
        net.step("n3", PeerFound(ServerId(other)))
    net.run(TRAVEL)

    assert (user.is_in, user.closed) == (not is_stale, is_stale)


@pytest.mark.req("PRO-AUT-021")
def test_restarted_server_admits_nobody_until_it_has_reached_a_majority(tmp_path: Path) -> None:
    """One of the two other servers is enough. The refusal is not an authorization error, so clients try again."""
    site = OperatorNet(tmp_path)
    revoked, other = site.account(), site.account()
    net = site.start()
    site.stop("n3")
    site.push(site.jwt(revoked, revocations={"*": 6}))
    site.stop("n2")
    net.isolate("n3")
    net.start("n3")
    for _ in range(2):
        assert site.login("n3", revoked, claims={"iat": 5}).error == "Account JWTs Not Synchronized"
        net.run(20 * SECOND)

    net.heal()
    net.step("n1", PeerFound(ServerId("n3")))
    net.step("n3", PeerFound(ServerId("n1")))
    net.run(TRAVEL)
    assert site.login("n3", revoked, claims={"iat": 5}).error == "Authorization Violation"
    net.isolate("n3")
    net.run(20 * SECOND)
    assert site.login("n3", other).is_in
