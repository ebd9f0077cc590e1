"""What a user may publish and subscribe to: configured permissions, compiled to be asked on every message (PRO-PRM).

A user without permissions has no ``CompiledPermissions`` at all, and is asked nothing.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from refjs.account.config import Permissions, ResponseRule, SubjectRule
from refjs.subject.grammar import matches
from refjs.subject.interest import Interest
from refjs.types.units import Nanos, Subject

_KNOWN_MAX: Final = 1 << 12
_REPLIES_MAX: Final = 1 << 12
"""How many reply subjects are remembered before those that are no longer good are thrown out."""
_ONE_RESPONSE: Final = ResponseRule()


@final
class _Patterns:
    """A list of subjects, each for any queue (an empty one stands for that) or for those that match a pattern.

    Where no entry ``names_queues``, one that does so nevertheless is left out, as nats-server leaves it out.
    """

    def __init__(self, entries: tuple[str, ...], *, names_queues: bool) -> None:
        self._entries = entries
        self._names_queues = names_queues
        self._queues: Interest[bytes] | None = None

    def _index(self) -> Interest[bytes]:
        """Return the queues by subject, made when they are first asked for: a reload may bring thousands of lists."""
        queues = self._queues
        if queues is None:
            queues = self._queues = Interest()
            for entry in self._entries:
                parts = entry.encode("utf-8", "surrogateescape").split()
                if len(parts) == 1 or (parts and self._names_queues):
                    queues.insert(parts[0], parts[1] if len(parts) > 1 else b"")
        return queues

    def hold(self, subject: Subject) -> bool:
        """Tell whether ``subject``, its wildcards taken as they stand, matches an entry, whatever its queue."""
        return self._index().has_interest(subject)

    def allow(self, subject: Subject, queue: bytes) -> bool:
        """Tell whether an entry allows; where any names a queue for ``subject``, it must be one of those."""
        found = self._index().match(subject)
        named = [pattern for pattern in found if pattern]
        if queue and named:
            return any(matches(pattern, queue) for pattern in named)
        return len(found) > len(named)

    def deny(self, subject: Subject, queue: bytes) -> bool:
        """Tell whether an entry without a queue denies, or one whose queue matches."""
        return any(not pattern or (queue and matches(pattern, queue)) for pattern in self._index().match(subject))


@final
class SubjectLists:
    """What permissions allow (None: everything) and deny; connections with the same ones may share it."""

    def __init__(self, permissions: Permissions) -> None:
        publish, subscribe = permissions.publish, permissions.subscribe
        self.publish_allow = _allowed(publish, nothing=permissions.responses is not None, names_queues=False)
        self.publish_deny = _Patterns(publish.deny, names_queues=False)
        self.subscribe_allow = _allowed(subscribe, nothing=False, names_queues=True)
        self.subscribe_deny = _Patterns(subscribe.deny, names_queues=True)


@final
class _Reply:
    """A reply subject that may be published to: since when, and how often that was asked."""

    __slots__ = ("asked", "since")

    def __init__(self, since: Nanos) -> None:
        self.since = since
        self.asked = 0


@final
class CompiledPermissions:
    """The compiled permissions of one connection; ``clock`` tells the time of the turn."""

    def __init__(self, permissions: Permissions, clock: Callable[[], Nanos], lists: SubjectLists | None = None) -> None:
        """Compile ``permissions``, unless their ``lists`` are there already."""
        self._lists = lists if lists is not None else SubjectLists(permissions)
        self.filters = bool(permissions.subscribe.deny)
        """Whether what is delivered to a wildcard must be looked at (PRO-PRM-004)."""
        self.is_new = False
        """Whether the connection may have subscriptions from before, which are not allowed (PRO-AUT-008)."""
        self._responses = permissions.responses if permissions.responses is not None else _ONE_RESPONSE
        self._clock = clock
        self._known: dict[Subject, bool] = {}
        self._replies: dict[Subject, _Reply] = {}
        self._replies_most = _REPLIES_MAX

    # -- publishing -----------------------------------------------------------------------------------------------

    def may_publish(self, subject: Subject) -> bool:
        """Tell whether a message may be published on ``subject``; one that is allowed as a response is counted."""
        known = self._known.get(subject)
        if known is None:
            allow = self._lists.publish_allow
            known = (allow is None or allow.hold(subject)) and not self._lists.publish_deny.hold(subject)
            if len(self._known) >= _KNOWN_MAX:
                self._known.clear()
            self._known[subject] = known
        return known or (subject in self._replies and self._may_respond(subject, self._replies[subject]))

    def _may_respond(self, subject: Subject, reply: _Reply) -> bool:
        reply.asked += 1
        if self._is_good(reply):
            return True
        del self._replies[subject]
        return False

    def _is_good(self, reply: _Reply) -> bool:
        rule = self._responses
        if rule.max_msgs > 0 and reply.asked > rule.max_msgs:
            return False
        return rule.expires <= 0 or self._clock() - reply.since <= rule.expires

    def note_reply(self, reply: Subject) -> None:
        """Let the receiver of a message respond to ``reply``.

        What may be published to anyway is not noted; but to ask that counts, as nats-server has it [observed 2.15.1].
        """
        if not self.may_publish(reply):
            if len(self._replies) >= self._replies_most:
                self._replies = {subject: each for subject, each in self._replies.items() if self._is_good(each)}
                self._replies_most = max(_REPLIES_MAX, 2 * len(self._replies))
            self._replies[reply] = _Reply(self._clock())

    def forget_replies(self) -> None:
        """Let nothing be responded to that was received so far."""
        self._replies.clear()

    # -- subscribing ----------------------------------------------------------------------------------------------

    def may_subscribe(self, subject: Subject, queue: bytes) -> bool:
        """Tell whether a subscription is allowed: its wildcards are taken as they stand (PRO-PRM-003, PRO-PRM-005)."""
        allow = self._lists.subscribe_allow
        if allow is not None and not allow.allow(subject, queue):
            return False
        return not self._lists.subscribe_deny.deny(subject, queue)

    def may_receive(self, subject: Subject, queue: bytes) -> bool:
        """Tell whether a message on ``subject`` reaches a subscription with wildcards (PRO-PRM-004)."""
        return not self._lists.subscribe_deny.deny(subject, queue)


def _allowed(rule: SubjectRule, *, nothing: bool, names_queues: bool) -> _Patterns | None:
    """Return what is allowed, None for everything; without a list that is ``nothing`` or everything."""
    if rule.allow:
        return _Patterns(rule.allow, names_queues=names_queues)
    return _Patterns((), names_queues=names_queues) if nothing else None
