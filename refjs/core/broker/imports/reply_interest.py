"""Subscriptions that tell other servers whether the client of an imported pull request still listens (PRO-ACC-004).

Other servers learn of service replies through one wildcard, which never ends. A consumer there would keep the request
of a client that has left, and deliver messages to nobody. The reply subject of a pull request is therefore outside that
wildcard, and has its own subscription while the request's original reply subject has a receiver.
"""

from typing import final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.subject.grammar import is_valid_pattern
from refjs.core.subject.interest import Interest
from refjs.core.types.message import Message
from refjs.core.types.units import Subject


@final
class RelayedInterest:
    """A subscription to ``subject`` in ``exporter`` that stands for the receivers of ``reply`` in another account."""

    __slots__ = ("earlier", "exporter", "reply", "subscription")

    def __init__(self, exporter: Account, subject: Subject, reply: Subject, earlier: RelayedInterest | None) -> None:
        self.earlier = earlier
        """The interest in ``reply`` itself, if the request has passed another import before this one."""
        self.exporter = exporter
        self.reply = reply
        self.subscription = Subscription(subject, sink=_ignore_message)

    def set_subscribed(self, *, is_wanted: bool) -> None:
        """Add or remove the subscription, if that changes anything."""
        if is_wanted and not self.subscription.is_active:
            self.exporter.subscribe(self.subscription)
        elif not is_wanted and self.subscription.is_active:
            self.exporter.unsubscribe(self.subscription)


@final
class ReplyWatch:
    """Keeps the relayed interest in the reply subjects of ``importer`` up to date."""

    def __init__(self, importer: Account) -> None:
        self._importer = importer
        self._relayed: Interest[RelayedInterest] = Interest()
        importer.observers.append(self._on_subscription_change)

    def add(self, relayed: RelayedInterest) -> None:
        """Subscribe in the exporting account now, and whenever the reply subject gains its first receiver."""
        if is_valid_pattern(relayed.reply):
            self._relayed.insert(relayed.reply, relayed)
            self._update_subscription(relayed)

    def remove(self, relayed: RelayedInterest) -> None:
        """End the subscription for good."""
        self._relayed.remove(relayed.reply, relayed)
        relayed.set_subscribed(is_wanted=False)

    def _on_subscription_change(self, subscription: Subscription, _delta: int) -> None:
        if len(self._relayed):
            for relayed in self._relayed.overlapping_items(subscription.subject):
                self._update_subscription(relayed)

    def _update_subscription(self, relayed: RelayedInterest) -> None:
        if relayed.earlier is None:
            relayed.set_subscribed(is_wanted=self._importer.has_interest(relayed.reply))
        else:  # The account's wildcard for service replies would always count as a receiver.
            relayed.set_subscribed(is_wanted=relayed.earlier.subscription.is_active)


def _ignore_message(_message: Message) -> bool:
    """Do nothing, because the reply route forwards the message that the subscription has attracted."""
    return False
