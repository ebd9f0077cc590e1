"""Compiled and cached permissions agree with a naive scan of the allow and deny lists."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.account.config import Permissions, ResponseRule, SubjectRule
from refjs.core.account.permissions import CompiledPermissions
from refjs.core.subject.grammar import is_subset, matches
from refjs.core.types.release_behaviour import profile
from tests.core.subject.subjects import literals, patterns, wild_literals

entries = st.lists(
    st.one_of(patterns, st.tuples(patterns, st.sampled_from([b"q", b"q.*", b"*", b"r.>"])).map(b" ".join)),
    max_size=4,
).map(lambda found: tuple(entry.decode("utf-8", "surrogateescape") for entry in found))
subject_lists = st.lists(patterns, max_size=4).map(
    lambda found: tuple(pattern.decode("utf-8", "surrogateescape") for pattern in found)
)
queues = st.sampled_from([b"", b"q", b"q.a", b"r.a.b", b"r"])


def raw(text: str) -> bytes:
    """Return the original bytes of a configured string."""
    return text.encode("utf-8", "surrogateescape")


def split(entry: str) -> tuple[bytes, bytes]:
    """Return the subject and the queue of an entry. The queue is empty if the entry has none."""
    subject, _, queue = raw(entry).partition(b" ")
    return subject, queue


def denies(deny: tuple[str, ...], subject: bytes, queue: bytes) -> bool:
    """Return whether an entry denies the subscription according to PRO-PRM-005."""
    found = [q for pattern, q in map(split, deny) if matches(pattern, subject)]
    return any(not q or (bool(queue) and matches(q, queue)) for q in found)


def allows(allow: tuple[str, ...], subject: bytes, queue: bytes) -> bool:
    """Return whether an entry allows the subscription according to PRO-PRM-005. An empty list allows everything."""
    found = [q for pattern, q in map(split, allow) if matches(pattern, subject)]
    if not allow:
        return True
    if queue and any(found):
        return any(q and matches(q, queue) for q in found)
    return b"" in found


@pytest.mark.req("PRO-PRM-001", "PRO-PRM-003", "PRO-PRM-004", "PRO-PRM-005")
@given(
    allow=entries,
    deny=entries,
    asked=st.lists(st.tuples(st.one_of(wild_literals, literals), queues), min_size=1, max_size=8),
)
def test_subscribe_permissions_follow_the_allow_and_deny_lists(
    allow: tuple[str, ...], deny: tuple[str, ...], asked: list[tuple[bytes, bytes]]
) -> None:
    """Allowed subscriptions, and the messages that pass through a wildcard, agree with a naive scan of the lists."""
    permissions = Permissions(subscribe=SubjectRule(allow or None, deny))
    rights = CompiledPermissions(permissions, lambda: 0, profile=profile("2.15.3"))
    for subject, queue in asked * 2:
        denied = denies(deny, subject, queue)
        assert rights.may_subscribe(subject, queue) is (allows(allow, subject, queue) and not denied)
        assert rights.may_receive(subject, queue) is not denied


@pytest.mark.req("PRO-PRM-003")
@given(allow=subject_lists, subject=patterns)
def test_subscription_must_be_a_subset_of_one_allow_entry(allow: tuple[str, ...], subject: bytes) -> None:
    """Since 2.15.4, an allowed subscription receives only subjects that one entry of the allow list matches."""
    rights = CompiledPermissions(Permissions(subscribe=SubjectRule(allow or None, ())), lambda: 0)
    assert rights.may_subscribe(subject, b"") is (not allow or any(is_subset(subject, raw(each)) for each in allow))


@pytest.mark.req("PRO-PRM-001", "PRO-PRM-002")
@given(
    allow=st.none() | subject_lists,
    deny=subject_lists,
    asked=st.lists(st.one_of(wild_literals, literals), min_size=1, max_size=8),
    responds=st.booleans(),
)
def test_publish_permissions_follow_the_allow_and_deny_lists(
    *, allow: tuple[str, ...] | None, deny: tuple[str, ...], asked: list[bytes], responds: bool
) -> None:
    """Allowed publishes agree with a naive scan of the lists, including when the check is repeated."""
    rights = CompiledPermissions(
        Permissions(SubjectRule(allow, deny), responses=ResponseRule() if responds else None), lambda: 0
    )
    for subject in asked * 2:
        allowed = any(matches(raw(pattern), subject) for pattern in allow) if allow else not responds
        assert rights.may_publish(subject) is (allowed and not any(matches(raw(p), subject) for p in deny))


@pytest.mark.req("PRO-PRM-006")
@given(
    limit=st.integers(1, 4),
    expires=st.integers(1, 5),
    steps=st.lists(st.sampled_from(["request", "respond", "wait"]), max_size=30),
)
def test_response_permissions_are_limited_and_expire(limit: int, expires: int, steps: list[str]) -> None:
    """A request allows at most ``limit`` responses, and none after the permission has expired."""
    now = [0]
    rights = CompiledPermissions(Permissions(responses=ResponseRule(limit, expires)), lambda: now[0])
    requested, answered, since = 0, 0, 0
    for step in steps:
        if step == "request":
            rights.grant_reply_permission(b"inbox")
            requested += 1
        elif step == "wait":
            now[0] += 1
            since += 1
        elif rights.may_publish(b"inbox"):
            answered += 1
        since = 0 if step == "request" else since
        assert answered <= limit * requested
    now[0] += expires + 1
    assert not rights.may_publish(b"inbox")
    rights.grant_reply_permission(b"inbox")
    assert [rights.may_publish(b"inbox") for _ in range(limit + 2)] == [True] * limit + [False] * 2
