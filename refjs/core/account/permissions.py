"""Publish and subscribe permissions, compiled so that they can be checked on every message (PRO-PRM).

An unrestricted user has no ``CompiledPermissions`` object, so the server skips all permission checks for that user.
"""

from collections.abc import Callable
from typing import Final, final

from refjs.core.account.config import Permissions, ResponseRule, SubjectRule
from refjs.core.subject.grammar import ANY_REST, DOT, is_subset
from refjs.core.subject.interest import Interest
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour
from refjs.core.types.units import Nanos, Subject

_KNOWN_MAX: Final = 1 << 12
_REPLIES_MAX: Final = 1 << 12
"""The size at which a connection's table of permitted reply subjects is purged of expired entries."""
_ONE_RESPONSE: Final = ResponseRule()


@final
class _Patterns:
    """A permission list in which each entry is a subject with an optional queue group pattern.

    A permission entry without a queue pattern applies to every queue group. If ``names_queues`` is false, permission
    entries with a queue pattern are ignored, as in nats-server.
    """

    def __init__(self, entries: tuple[str, ...], *, names_queues: bool) -> None:
        self._entries = entries
        self._names_queues = names_queues
        self._queues: Interest[bytes] | None = None
        self._open_ended: _Patterns | None = None

    def full_wildcard_entries(self) -> _Patterns:
        """Return the entries whose subject ends in ``>``. Only those cover a subscription that ends in ``>``."""
        if self._open_ended is None:
            entries = [
                each
                for each in self._entries
                if any(part.split(DOT)[-1] == ANY_REST for part in _split_subject_and_queue(each)[:1])
            ]
            self._open_ended = _Patterns(tuple(entries), names_queues=self._names_queues)
        return self._open_ended

    def _get_or_build_subject_index(self) -> Interest[bytes]:
        """Return an index from each subject in the permission list to its queue group patterns.

        The index is built on first use, because a reload can create thousands of permission lists.
        """
        queues = self._queues
        if queues is None:
            queues = self._queues = Interest()
            for entry in self._entries:
                parts = _split_subject_and_queue(entry)
                if len(parts) == 1 or (parts and self._names_queues):
                    queues.insert(parts[0], parts[1] if len(parts) > 1 else b"")
        return queues

    def matches_subject(self, subject: Subject) -> bool:
        """Return whether ``subject`` matches any entry in the permission list, regardless of queue groups.

        Wildcards in ``subject`` are treated as literal tokens.
        """
        return self._get_or_build_subject_index().has_interest(subject)

    def allows_subscription(self, subject: Subject, queue: bytes) -> bool:
        """Return whether the allow list permits a subscription.

        If the allow list names specific queue groups for a subject, a queue subscription on that subject must use one
        of those groups.
        """
        found = self._get_or_build_subject_index().match(subject)
        named = [pattern for pattern in found if pattern]
        if queue and named:
            return any(is_subset(queue, pattern) for pattern in named)
        return len(found) > len(named)

    def denies_subscription(self, subject: Subject, queue: bytes) -> bool:
        """Return whether ``subject`` matches a deny entry that has either no queue or a matching queue pattern."""
        return any(
            not pattern or (queue and is_subset(queue, pattern))
            for pattern in self._get_or_build_subject_index().match(subject)
        )


@final
class SubjectLists:
    """Compiled allow and deny lists, which connections with identical permissions can share.

    If an allow list is None, all subjects are allowed.
    """

    def __init__(self, permissions: Permissions) -> None:
        publish, subscribe = permissions.publish, permissions.subscribe
        self.publish_allow = _compile_allow_list(publish, nothing=permissions.responses is not None, names_queues=False)
        self.publish_deny = _Patterns(publish.deny, names_queues=False)
        self.subscribe_allow = _compile_allow_list(subscribe, nothing=False, names_queues=True)
        self.subscribe_deny = _Patterns(subscribe.deny, names_queues=True)


@final
class _Reply:
    """A temporary permission to publish to one reply subject.

    The permission records when the request arrived and how often the reply subject has been used.
    """

    __slots__ = ("asked", "since")

    def __init__(self, since: Nanos) -> None:
        self.since = since
        self.asked = 0


@final
class CompiledPermissions:
    """The compiled permissions of one connection. ``clock`` returns the broker's current time."""

    def __init__(
        self,
        permissions: Permissions,
        clock: Callable[[], Nanos],
        lists: SubjectLists | None = None,
        profile: ReleaseBehaviour = DEFAULT,
    ) -> None:
        """Compile ``permissions``, reusing the precompiled ``lists`` if they are given."""
        self._profile = profile
        self._lists = lists if lists is not None else SubjectLists(permissions)
        self.filters = bool(permissions.subscribe.deny)
        """Whether messages for wildcard subscriptions must be checked against the deny list (PRO-PRM-004)."""
        self.is_new = False
        """Whether a reload installed these permissions and some subscriptions still await a recheck (PRO-AUT-008)."""
        self._responses = permissions.responses if permissions.responses is not None else _ONE_RESPONSE
        self._clock = clock
        self._known: dict[Subject, bool] = {}
        self._replies: dict[Subject, _Reply] = {}
        self._replies_most = _REPLIES_MAX

    # -- publishing -----------------------------------------------------------------------------------------------

    def may_publish(self, subject: Subject) -> bool:
        """Return whether the client may publish on ``subject``.

        If only ``allow_responses`` permits the publish, the publish counts toward the maximum number of responses.
        """
        known = self._known.get(subject)
        if known is None:
            allow = self._lists.publish_allow
            known = (allow is None or allow.matches_subject(subject)) and not self._lists.publish_deny.matches_subject(
                subject
            )
            if len(self._known) >= _KNOWN_MAX:
                self._known.clear()
            self._known[subject] = known
        return known or (subject in self._replies and self._consume_reply_permission(subject, self._replies[subject]))

    def _consume_reply_permission(self, subject: Subject, reply: _Reply) -> bool:
        reply.asked += 1
        if self._is_reply_allowed(reply):
            return True
        del self._replies[subject]
        return False

    def _is_reply_allowed(self, reply: _Reply) -> bool:
        rule = self._responses
        if rule.max_msgs > 0 and reply.asked > rule.max_msgs:
            return False
        return rule.expires <= 0 or self._clock() - reply.since <= rule.expires

    def grant_reply_permission(self, reply: Subject) -> None:
        """Allow the client to publish a response to the reply subject of a message that it received.

        No temporary permission is granted if the client may already publish to the reply subject. As in nats-server,
        receiving the same reply subject again uses up one of the responses allowed for that subject [observed 2.15.1].
        """
        if not self.may_publish(reply):
            if len(self._replies) >= self._replies_most:
                self._replies = {
                    subject: each for subject, each in self._replies.items() if self._is_reply_allowed(each)
                }
                self._replies_most = max(_REPLIES_MAX, 2 * len(self._replies))
            self._replies[reply] = _Reply(self._clock())

    def revoke_allowed_replies(self) -> None:
        """Revoke the client's permission to reply to the messages that it has received so far."""
        self._replies.clear()

    # -- subscribing ----------------------------------------------------------------------------------------------

    def may_subscribe(self, subject: Subject, queue: bytes) -> bool:
        """Return whether a subscription is allowed (PRO-PRM-003, PRO-PRM-005)."""
        allow, deny = self._lists.subscribe_allow, self._lists.subscribe_deny
        tokens = subject.split(DOT)
        if ANY_REST in tokens and not self._profile.star_permits_rest:
            subject = DOT.join(tokens[: tokens.index(ANY_REST) + 1])
            allow, deny = None if allow is None else allow.full_wildcard_entries(), deny.full_wildcard_entries()
        if allow is not None and not allow.allows_subscription(subject, queue):
            return False
        return not deny.denies_subscription(subject, queue)

    def may_receive(self, subject: Subject, queue: bytes) -> bool:
        """Return whether a message on ``subject`` may be delivered to a wildcard subscription (PRO-PRM-004)."""
        return not self._lists.subscribe_deny.denies_subscription(subject, queue)


def _split_subject_and_queue(entry: str) -> list[bytes]:
    """Split a permission entry into its subject and its optional queue pattern."""
    return entry.encode("utf-8", "surrogateescape").split()


def _compile_allow_list(rule: SubjectRule, *, nothing: bool, names_queues: bool) -> _Patterns | None:
    """Return the compiled allow list, or None if all subjects are allowed.

    If ``nothing`` is true, a missing allow list forbids every subject instead of allowing every subject.
    """
    if rule.allow:
        return _Patterns(rule.allow, names_queues=names_queues)
    return _Patterns((), names_queues=names_queues) if nothing else None
