"""Routes, which list the receivers of a subject both inside an account and in other accounts.

A message can leave its account in only two ways (PRO-ACC-002, PRO-ACC-003). A stream export delivers the message to
subscriptions in the importing accounts, each of which is represented by an ``AccountReceivers``. A service import
forwards a request through a ``ServiceRoute`` to the exporting account. The reply returns through a second
``ServiceRoute``.
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import final

from refjs.core.account.subscription import Subscription
from refjs.core.types.message import Message
from refjs.core.types.units import Subject


class ServiceRoute(ABC):
    """A route that forwards messages on certain subjects to another account."""

    answers: bool = False
    """Whether this route carries service replies, which may arrive from another server."""

    @abstractmethod
    def forward_message(self, message: Message) -> bool:
        """Forward a message to the other account, and return whether the message had a receiver."""

    @abstractmethod
    def has_receiver(self, target: Subject) -> bool:
        """Return whether the other account has a receiver for a message on ``target``."""


@final
class AccountReceivers:
    """The receivers of a message in the account ``name``, where the message is delivered on ``subject``."""

    __slots__ = ("name", "route", "subject")

    def __init__(self, name: str, subject: Subject, route: Route) -> None:
        self.name = name
        self.subject = subject
        self.route = route


@final
class CrossAccountRoute:
    """The receivers of a subject that are in other accounts than the publisher.

    A queue group can have members in several accounts. A queue group that spans accounts is removed from the route of
    each account, including the publisher's account. ``groups`` lists the members of each cross-account queue group by
    account (PRO-ACC-011).
    """

    __slots__ = ("accounts", "groups", "home", "service_routes")

    def __init__(self, home: str, accounts: Sequence[AccountReceivers], service_routes: Sequence[ServiceRoute]) -> None:
        self.home = home
        """The name of the account in which the message was published."""
        self.accounts = list(accounts)
        self.service_routes = service_routes
        self.groups: list[list[AccountReceivers]] = []

    def has_interest(self, target: Subject) -> bool:
        """Return whether a message on ``target`` has a receiver in another account."""
        return bool(self.accounts or self.groups) or any(
            service_route.has_receiver(target) for service_route in self.service_routes
        )

    def merge_queue_groups(self, own: AccountReceivers) -> None:
        """Move the queue groups that span several accounts from the per-account routes to ``groups``."""
        parts: dict[bytes, list[AccountReceivers]] = {}
        for receivers in [own, *self.accounts]:
            for group in receivers.route.groups:
                parts.setdefault(group[0].queue, []).append(
                    AccountReceivers(receivers.name, receivers.subject, Route(group))
                )
        common = {queue: accounts for queue, accounts in parts.items() if len(accounts) > 1}
        for receivers in [own, *self.accounts]:
            receivers.route.groups = [group for group in receivers.route.groups if group[0].queue not in common]
        self.groups = list(common.values())


@final
class Route:
    """The receivers of one subject: every plain subscription and one member of each queue group."""

    __slots__ = ("cross_account", "crosses", "groups", "plain", "spreads")

    def __init__(self, subscriptions: Sequence[Subscription]) -> None:
        self.plain = [s for s in subscriptions if not s.queue]
        groups: dict[bytes, list[Subscription]] = {}
        for subscription in subscriptions:
            if subscription.queue:
                groups.setdefault(subscription.queue, []).append(subscription)
        self.groups = list(groups.values())
        self.crosses = any(s.leaf_cluster is not None for s in subscriptions)
        """Whether any receiver is reached through a leaf node connection of this server or of a cluster peer."""
        self.spreads = self.crosses or bool(groups) or any(s.peer for s in subscriptions)
        """Whether delivery must choose a queue group member or forward the message to another server or account."""
        self.cross_account: CrossAccountRoute | None = None

    def queue_groups_of(self, account: str, target: Subject) -> list[list[Subscription]]:
        """Return all queue groups of ``account`` for ``target``, including groups shared with other accounts."""
        if self.cross_account is None:
            return self.groups
        united = [receivers for parts in self.cross_account.groups for receivers in parts]
        own = [receivers.route for receivers in united if receivers.name == account and receivers.subject == target]
        return self.groups + [group for route in own for group in route.groups]

    def size(self) -> int:
        """Return the number of subscribers in this account, counting every member of a remote queue group."""
        return sum(s.weight for s in self.plain) + sum(s.weight for group in self.groups for s in group)

    def has_exact_subscription(self, target: Subject, group: bytes) -> bool:
        """Return whether a subscription to exactly ``target`` exists in the queue group ``group``.

        If ``group`` is empty, only subscriptions outside queue groups are considered. Wildcard subscriptions in this
        account are ignored (CON-PSH-002). Wildcard subscriptions in importing accounts are accepted, because an
        importing account may receive the messages on a different subject.
        """
        own = self.plain if not group else next((each for each in self.groups if each[0].queue == group), [])
        if any(subscription.subject == target for subscription in own):
            return True
        if self.cross_account is None:
            return False
        routes = [receivers.route for receivers in self.cross_account.accounts]
        routes += [receivers.route for parts in self.cross_account.groups for receivers in parts]
        if not group:
            return any(route.plain for route in routes)
        return any(members[0].queue == group for route in routes for members in route.groups)

    def add_cross_account_receivers(
        self, own: AccountReceivers, accounts: Sequence[AccountReceivers], service_routes: Sequence[ServiceRoute]
    ) -> None:
        """Extend the route with the receivers in other accounts, if there are any."""
        if accounts or service_routes:
            self.cross_account = CrossAccountRoute(own.name, accounts, service_routes)
            self.cross_account.merge_queue_groups(own)
            self.spreads = True
