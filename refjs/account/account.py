"""An account: subjects, and with them streams, are isolated from those of every other (PRO-ACC-001)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, TypeAlias, final

from refjs.account.closed_counts import Tally
from refjs.account.config import AccountConfig
from refjs.account.mapping import Mappings
from refjs.account.route import AccountReceivers, Route, ServiceRoute
from refjs.account.subscription import Subscription
from refjs.subject.grammar import DOT, has_wildcards, is_concrete
from refjs.subject.import_transform import as_pattern, interest_there
from refjs.subject.interest import Interest
from refjs.subject.transform import Transform
from refjs.types.message import Client
from refjs.types.rng import Rng
from refjs.types.units import ConnId, Subject

Observer: TypeAlias = Callable[[Subscription, int], None]

_ROUTES_MAX: Final = 8192
_COMMON_MAX: Final = 4
_SHRINK_FACTOR: Final = 4


@final
class StreamLink:
    """A stream that ``importer`` imports: messages on ``source`` here, which are called otherwise there."""

    __slots__ = ("_name", "_rng", "_transform", "importer", "pattern", "source")

    def __init__(self, importer: Account, source: Subject, transform: Transform | None) -> None:
        self.importer = importer
        self.source = source
        self._transform = transform
        self._rng = Rng(0)  # which no import draws from
        self._name = source if transform is None else transform.destination
        self.pattern = as_pattern(self._name)
        """What the importer's subscriptions must have in common with it to receive something."""

    def interest(self, wanted: Subject) -> Subject:
        """Return what a subscription of the importer to ``wanted``, which ``pattern`` meets, is after here."""
        return interest_there(self.source, self._name, wanted)

    def receivers(self, subject: Subject) -> AccountReceivers | None:
        """Return the route there of a message on ``subject``, which ``source`` matches; None where it has no receiver.

        Services of the account there do not.
        """
        there = subject if self._transform is None else self._transform.rewrite(subject, self._rng)
        found = [s for s in self.importer.receivers(there) if s.sink is None or not s.local]
        return AccountReceivers(self.importer.name, there, Route(found)) if found else None


@final
class Account:
    """The subscriptions of one account, and the routes found among them."""

    def __init__(self, name: str, config: AccountConfig | None = None) -> None:
        self.name = name
        self.config = config if config is not None else AccountConfig(name)
        self.connections: dict[ConnId, None] = {}
        """The connections to it, in order of coming."""
        self.leafnodes: dict[ConnId, Client] = {}
        """The leaf node connections that join it to accounts elsewhere."""
        self._interest: Interest[Subscription] = Interest()
        self._all: dict[Subscription, None] = {}
        self._most = 0
        """How many there were at most since ``_all`` was made: a dict keeps the room that it once needed."""
        self._routes: dict[Subject, Route] = {}
        self._routes_below: dict[Subject, Route] = {}
        """Those of all subjects that differ in their last token only, as replies do, by what stands before it."""
        self._shared: dict[tuple[Subscription, ...], Route] = {}
        self._common: list[tuple[Subject, Route]] = []
        """Prefixes below which everything goes one way, such as a consumer's acknowledgements; the latest ones."""
        self._last_subject: Subject | None = None
        self._last_route: Route | None = None
        """Where the last message went: many in a row share their subject, as one object."""
        self._former_subject: Subject | None = None
        self._former_route: Route | None = None
        """Where the last one went that had another subject: publishes and their answers take turns."""
        self.observers: list[Observer] = []
        """Told of every subscription that began (+1) or ended (-1); one behind a link counts by its weight."""
        self.mappings: Mappings | None = None
        """Where what clients publish, and what comes from other accounts, goes instead (PRO-ACC-005)."""
        self.links: Interest[StreamLink] | None = None
        """The accounts that import streams from here, by what."""
        self.service_routes: Interest[ServiceRoute] | None = None
        """The ways to services of other accounts, and back."""
        self.shadows: dict[Subscription, None] = {}
        """What importers want of here, and which services are imported: interest by which no subscription here
        receives."""
        self.shadow_observers: list[Observer] = []
        self.tally = Tally()
        """Of the clients that are gone, ``leaf_tally`` of the leaf node connections."""
        self.leaf_tally = Tally()
        self.inserts = self.removes = 0
        self.matches = 0
        self.misses = 0
        """How many of the ``matches`` found no route that was known already."""

    @property
    def tag(self) -> str:
        """What people call it; its name where that is no key."""
        return self.config.name_tag or self.name

    @property
    def label(self) -> str:
        """How log lines call it: by name, and by what people call it where the name is a key."""
        return f"{self.name}/{self.config.name_tag}" if self.config.name_tag else self.name

    def __len__(self) -> int:
        return len(self._interest)

    def subscriptions(self) -> list[Subscription]:
        """Return every subscription, in order of its beginning."""
        return list(self._all)

    def holds(self, subscription: Subscription) -> bool:
        """Tell whether ``subscription`` is one of the account's."""
        return subscription in self._all

    def subscribe(self, subscription: Subscription) -> None:
        """Add ``subscription``; its subject must be a valid pattern."""
        self.subscribe_all([subscription])

    def subscribe_all(self, subscriptions: Sequence[Subscription]) -> None:
        """Add all of ``subscriptions`` before any watcher is told of one."""
        for subscription in subscriptions:
            subject = subscription.subject
            self._interest.insert(subject, subscription)
            self._all[subscription] = None
            self._forget_routes_of(subject)
        self.inserts += len(subscriptions)
        self._shared.clear()
        self._forget_common()
        for observer in self.observers:
            for subscription in subscriptions:
                observer(subscription, subscription.weight)

    def unsubscribe(self, subscription: Subscription) -> None:
        """Remove ``subscription``."""
        self._interest.remove(subscription.subject, subscription)
        del self._all[subscription]
        self.removes += 1
        self._changed(subscription, -subscription.weight)

    def unsubscribe_all(self, subscriptions: Sequence[Subscription]) -> None:
        """Remove all of ``subscriptions`` before any watcher is told of one, in time proportional to their number."""
        self._most = max(self._most, len(self._all))
        for subscription in subscriptions:
            subject = subscription.subject
            self._interest.remove(subject, subscription)
            del self._all[subscription]
            self._forget_routes_of(subject)
        if len(self._all) < self._most // _SHRINK_FACTOR:
            self._all = dict(self._all)
            self._most = len(self._all)
        self.removes += len(subscriptions)
        self._shared.clear()
        self._forget_common()
        for observer in self.observers:
            for subscription in subscriptions:
                observer(subscription, -subscription.weight)

    def forget_all(self) -> None:
        """Let go of every subscription, and tell no watcher: the server has ended."""
        self._interest = Interest()
        self._all = {}
        self.forget_routes()

    def cast_shadow(self, shadow: Subscription) -> None:
        """Tell the watchers that bring messages from elsewhere that ``shadow`` is wanted for other accounts."""
        self.shadows[shadow] = None
        for observer in self.shadow_observers:
            observer(shadow, shadow.weight)

    def lift_shadow(self, shadow: Subscription) -> None:
        """Undo ``cast_shadow``."""
        del self.shadows[shadow]
        for observer in self.shadow_observers:
            observer(shadow, -shadow.weight)

    def set_weight(self, subscription: Subscription, weight: int) -> None:
        """Let ``subscription``, one of the account's, stand for ``weight`` from now on."""
        delta = weight - subscription.weight
        if not delta:
            return
        subscription.weight = weight
        for observer in self.observers:
            observer(subscription, delta)

    def _changed(self, subscription: Subscription, delta: int) -> None:
        self._forget_routes_of(subscription.subject)
        self._shared.clear()
        self._forget_common()
        for observer in self.observers:
            observer(subscription, delta)

    def route(self, subject: Subject) -> Route:
        """Return the receivers of what is published on ``subject``; the cost does not depend on how many subscribe."""
        self.matches += 1
        last = self._last_route
        if last is not None and subject is self._last_subject:
            return last
        route = self._former_route if subject is self._former_subject else self._remembered(subject)
        if route is None:
            self.misses += 1
            route = self._find(subject)
        self._former_subject, self._former_route = self._last_subject, self._last_route
        self._last_subject, self._last_route = subject, route
        return route

    def _remembered(self, subject: Subject) -> Route | None:
        """Return the route of ``subject`` where it was found before, or that of others that begin alike."""
        for prefix, common in self._common:
            if subject.startswith(prefix) and not subject.endswith(DOT) and subject.find(b"..") < 0:
                return common
        route = self._routes.get(subject) if self._routes else None
        if route is None and subject and not subject.endswith(DOT):
            route = self._routes_below.get(subject[: subject.rfind(DOT) + 1])
        return route

    def _find(self, subject: Subject) -> Route:
        """Find the route of ``subject`` and remember it, for all that begin alike where that decides."""
        if self.links is not None or self.service_routes is not None:
            return self._find_open(subject)
        subscriptions, decided = self._interest.find(subject)
        is_bound = any(subscription.rights is not None for subscription in subscriptions)
        if is_bound:
            subscriptions, decided = tuple(s for s in subscriptions if s.receives(subject)), 0
        route = self._route_to(subscriptions)
        if decided:
            self._common = [(subject[:decided], route), *self._common[: _COMMON_MAX - 1]]
            return route
        is_alike = not is_bound and is_concrete(subject) and self._interest.ends_alike(subject)
        known = self._routes_below if is_alike else self._routes
        if len(known) >= _ROUTES_MAX:
            known.clear()
        known[_stem(subject) if is_alike else subject] = route
        return route

    def _forget_routes_of(self, pattern: Subject) -> None:
        """Forget every route that a subscription to ``pattern`` can have changed."""
        if not self._routes and not self._routes_below:  # as while a server starts
            return
        if has_wildcards(pattern):
            self._routes, self._routes_below = {}, {}
        else:
            self._routes.pop(pattern, None)
            self._routes_below.pop(_stem(pattern), None)

    def _find_open(self, subject: Subject) -> Route:
        """Find the route of ``subject`` where other accounts may have a part in it."""
        if len(self._routes) >= _ROUTES_MAX:
            self._routes.clear()
        route = Route(self.receivers(subject))
        links = () if self.links is None else self.links.match(subject)
        accounts = [found for link in links if (found := link.receivers(subject)) is not None]
        service_routes = () if self.service_routes is None else self.service_routes.match(subject)
        route.open_up(AccountReceivers(self.name, subject, route), accounts, service_routes)
        self._routes[subject] = route
        return route

    def receivers(self, subject: Subject) -> list[Subscription]:
        """Return the account's own subscriptions that receive what is published on ``subject``."""
        return [s for s in self._interest.match(subject) if s.receives(subject)]

    def _route_to(self, subscriptions: tuple[Subscription, ...]) -> Route:
        """Return the route to ``subscriptions``: the same for all subjects on which the same ones receive."""
        route = self._shared.get(subscriptions)
        if route is None:
            if len(self._shared) >= _ROUTES_MAX:
                self._shared.clear()
            route = Route(subscriptions)
            self._shared[subscriptions] = route
        return route

    def forget_routes(self) -> None:
        """Forget every route: what subscriptions let through, or what other accounts share, changed."""
        self._routes, self._routes_below = {}, {}
        self._shared.clear()
        self._forget_common()

    def _forget_common(self) -> None:
        """Look up the next message, whatever its subject is."""
        self._common = []
        self._last_subject = self._last_route = None
        self._former_subject = self._former_route = None

    def fanouts(self) -> list[int]:
        """Return how many receive on each subject whose route is known."""
        routes = [*self._routes.values(), *self._routes_below.values()]
        return [len(route.plain) + sum(len(group) for group in route.groups) for route in routes]

    def has_interest(self, subject: Subject) -> bool:
        """Tell whether what is published on ``subject`` has a receiver."""
        route = self.route(subject)
        return bool(route.plain or route.groups) or (
            route.cross_account is not None and route.cross_account.has_interest(subject)
        )


def _stem(subject: Subject) -> Subject:
    """Return ``subject`` without its last token."""
    return subject[: subject.rfind(DOT) + 1]
