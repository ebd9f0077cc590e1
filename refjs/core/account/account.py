"""An account, which isolates its subjects and streams from those of all other accounts (PRO-ACC-001)."""

from collections.abc import Callable, Sequence
from typing import Final, final

from refjs.core.account.closed_counts import Tally
from refjs.core.account.config import AccountConfig
from refjs.core.account.mapping import Mappings
from refjs.core.account.remote_usage import RemoteUsage
from refjs.core.account.route import AccountReceivers, Route, ServiceRoute
from refjs.core.account.subscription import Subscription
from refjs.core.subject.grammar import DOT, has_no_empty_tokens, has_wildcards, is_valid_pattern
from refjs.core.subject.import_transform import exporter_subject, references_to_wildcards
from refjs.core.subject.interest import Interest
from refjs.core.subject.transform import Transform
from refjs.core.types.message import Client
from refjs.core.types.rng import Rng
from refjs.core.types.units import ConnId, Subject

Observer = Callable[[Subscription, int], None]

_ROUTES_MAX: Final = 8192
_NO_DOTS: Final = bytes.maketrans(b".", b"_")
_COMMON_MAX: Final = 4
_SHRINK_FACTOR: Final = 4


@final
class StreamLink:
    """A stream import, which forwards messages on the exporter's ``source`` subject to the ``importer`` account."""

    __slots__ = ("_is_widened", "_name", "_rng", "_transform", "allow_trace", "importer", "pattern", "source")

    def __init__(
        self, importer: Account, source: Subject, transform: Transform | None, *, allow_trace: bool = False
    ) -> None:
        self.importer = importer
        self.allow_trace = allow_trace
        self.source = source
        self._transform = transform
        self._rng = Rng(0)  # Import transforms never use random numbers, so a fixed seed is enough.
        self._name = source if transform is None else transform.destination
        self._is_widened = has_wildcards(self._name) and not has_wildcards(source) and is_valid_pattern(self._name)
        """Whether the import maps a literal subject to one with wildcards, which a subscriber may fill in."""
        self.pattern = references_to_wildcards(self._name)
        """The imported subjects as a wildcard pattern in the importing account.

        A subscription receives imported messages only if its subject overlaps the pattern of imported subjects.
        """

    def subject_in_exporter(self, wanted: Subject) -> Subject:
        """Translate a subscription subject in the importing account into the exporting account's subject.

        The subscription subject ``wanted`` must overlap ``pattern``.
        """
        return exporter_subject(self.source, self._name, wanted)

    def importer_subscriptions(self, subject: Subject) -> AccountReceivers | None:
        """Return the subscriptions in the importing account that receive a message on ``subject``, or None if none do.

        ``subject`` must match ``source``. The importing account's built-in services do not receive imported messages.
        """
        there = subject if self._transform is None else self._transform.rewrite_subject(subject, self._rng)
        if self._is_widened:
            there = self.importer.first_subscribed_literal(there)
        found = [s for s in self.importer.matching_subscriptions(there) if s.sink is None or not s.local]
        return AccountReceivers(self.importer.name, there, Route(found)) if found else None


@final
class Account:
    """The subscriptions of one account, with a cache of the routes from subjects to subscribers."""

    def __init__(self, name: str, config: AccountConfig | None = None) -> None:
        self.name = name
        self.config = config if config is not None else AccountConfig(name)
        self.connections: dict[ConnId, None] = {}
        """The account's client connections, in order of arrival."""
        self.leafnodes: dict[ConnId, Client] = {}
        """The leaf node connections that link this account to accounts on other servers."""
        self.remote = RemoteUsage()
        self._interest: Interest[Subscription] = Interest()
        self._all: dict[Subscription, None] = {}
        self._most = 0
        """The highest number of subscriptions since the ``_all`` dict was last rebuilt.

        The subscription dict is rebuilt after many removals, because a Python dict does not shrink when entries are
        deleted.
        """
        self._routes: dict[Subject, Route] = {}
        self._routes_below: dict[Subject, Route] = {}
        """A cache of the subscribers for subjects that differ only in their last token, such as reply inboxes.

        Each cache key is a subject without its last token.
        """
        self._shared: dict[tuple[Subscription, ...], Route] = {}
        self._common: list[tuple[Subject, Route]] = []
        """A cache of recently used subject prefixes under which every subject has the same subscribers.

        The prefix of a consumer's ack subjects is a typical entry in the prefix cache.
        """
        self._last_subject: Subject | None = None
        self._last_route: Route | None = None
        """The subscribers of the previous message, cached because consecutive messages often have the same subject."""
        self._former_subject: Subject | None = None
        self._former_route: Route | None = None
        """The subscribers of the second most recent subject, cached because publishes and replies often alternate."""
        self.observers: list[Observer] = []
        """The callbacks that are notified when a subscription is added (+1) or removed (-1).

        For a remote queue group, the callbacks receive the change in the number of members.
        """
        self.mappings: Mappings | None = None
        """Subject mappings, applied to client publishes and to messages from other accounts (PRO-ACC-005)."""
        self.links: Interest[StreamLink] | None = None
        """The stream imports through which other accounts receive this account's messages, indexed by subject."""
        self.service_routes: Interest[ServiceRoute] | None = None
        """The routes that carry requests to imported services and carry replies back to the requesters."""
        self.shadows: dict[Subscription, None] = {}
        """The account's shadow subscriptions, which advertise interest to other servers but receive no messages.

        Shadow subscriptions represent service imports and the subscribers in accounts that import this account's
        streams.
        """
        self.shadow_observers: list[Observer] = []
        self.tally = Tally()
        """The traffic totals of closed client connections. ``leaf_tally`` holds the totals for closed leaf nodes."""
        self.leaf_tally = Tally()
        self.inserts = self.removes = 0
        self.matches = self.misses = 0
        """The number of subject lookups, and the number of those that missed the route cache."""

    @property
    def tag(self) -> str:
        """The account's human-readable name: its name tag if it has one, otherwise its name."""
        return self.config.name_tag or self.name

    @property
    def log_label(self) -> str:
        """The account's name in log lines, followed by its name tag if it has one."""
        return f"{self.name}/{self.config.name_tag}" if self.config.name_tag else self.name

    def __len__(self) -> int:
        return len(self._interest)

    def subscriptions(self) -> list[Subscription]:
        """Return all subscriptions in the order in which they were added."""
        return list(self._all)

    def owns_subscription(self, subscription: Subscription) -> bool:
        """Return whether ``subscription`` belongs to this account."""
        return subscription in self._all

    def subscribe(self, subscription: Subscription) -> None:
        """Add ``subscription``, whose subject must be a valid pattern."""
        self.add_subscriptions([subscription])

    def add_subscriptions(self, subscriptions: Sequence[Subscription]) -> None:
        """Add several subscriptions, and notify the observers after the last subscription has been added."""
        for subscription in subscriptions:
            subject = subscription.subject
            self._interest.insert(subject, subscription)
            self._all[subscription] = None
            subscription.is_active = True
            self._invalidate_routes(subject)
        self.inserts += len(subscriptions)
        self._shared.clear()
        self._clear_recent_routes()
        for observer in self.observers:
            for subscription in subscriptions:
                observer(subscription, subscription.weight)

    def unsubscribe(self, subscription: Subscription) -> None:
        """Remove ``subscription`` from the account."""
        self._interest.remove(subscription.subject, subscription)
        del self._all[subscription]
        subscription.is_active = False
        self.removes += 1
        self._on_subscription_change(subscription, -subscription.weight)

    def remove_subscriptions(self, subscriptions: Sequence[Subscription]) -> None:
        """Remove several subscriptions in linear time, and notify the observers after the last removal."""
        self._most = max(self._most, len(self._all))
        for subscription in subscriptions:
            subject = subscription.subject
            self._interest.remove(subject, subscription)
            del self._all[subscription]
            subscription.is_active = False
            self._invalidate_routes(subject)
        if len(self._all) < self._most // _SHRINK_FACTOR:
            self._all = dict(self._all)
            self._most = len(self._all)
        self.removes += len(subscriptions)
        self._shared.clear()
        self._clear_recent_routes()
        for observer in self.observers:
            for subscription in subscriptions:
                observer(subscription, -subscription.weight)

    def drop_all_subscriptions(self) -> None:
        """Drop all subscriptions at server shutdown, without notifying the observers."""
        self._interest = Interest()
        self._all = {}
        self.clear_route_cache()

    def add_shadow_subscription(self, shadow: Subscription) -> None:
        """Add a shadow subscription, which advertises interest to other servers but receives no messages."""
        self.shadows[shadow] = None
        for observer in self.shadow_observers:
            observer(shadow, shadow.weight)

    def remove_shadow_subscription(self, shadow: Subscription) -> None:
        """Remove a shadow subscription that ``add_shadow_subscription`` added."""
        del self.shadows[shadow]
        for observer in self.shadow_observers:
            observer(shadow, -shadow.weight)

    def set_subscriber_count(self, subscription: Subscription, weight: int) -> None:
        """Set the number of subscribers that ``subscription`` represents, and notify the observers."""
        delta = weight - subscription.weight
        if not delta:
            return
        subscription.weight = weight
        for observer in self.observers:
            observer(subscription, delta)

    def _on_subscription_change(self, subscription: Subscription, delta: int) -> None:
        self._invalidate_routes(subscription.subject)
        self._shared.clear()
        self._clear_recent_routes()
        for observer in self.observers:
            observer(subscription, delta)

    def route(self, subject: Subject) -> Route:
        """Return the receivers of a message on ``subject``.

        The cost of a subject lookup does not depend on the total number of subscriptions.
        """
        self.matches += 1
        last = self._last_route
        if last is not None and subject is self._last_subject:
            return last
        route = self._former_route if subject is self._former_subject else self._cached_route(subject)
        if route is None:
            self.misses += 1
            route = self._compute_and_cache_route(subject)
        self._former_subject, self._former_route = self._last_subject, self._last_route
        self._last_subject, self._last_route = subject, route
        return route

    def _cached_route(self, subject: Subject) -> Route | None:
        """Return the cached route for ``subject`` or for its prefix, or None on a cache miss."""
        for prefix, common in self._common:
            if subject.startswith(prefix) and _has_no_empty_token(subject[len(prefix) :]):
                return common
        route = self._routes.get(subject) if self._routes else None
        if route is None and subject and not subject.endswith(DOT):
            route = self._routes_below.get(subject[: subject.rfind(DOT) + 1])
        return route

    def _compute_and_cache_route(self, subject: Subject) -> Route:
        """Look up the subscribers of ``subject`` and cache the result.

        If every subject with the same prefix has the same subscribers, the result is cached under that prefix.
        """
        if self.links is not None or self.service_routes is not None:
            return self._build_and_cache_cross_account_route(subject)
        subscriptions, decided = self._interest.find(subject)
        is_bound = any(subscription.rights is not None for subscription in subscriptions)
        if is_bound:
            subscriptions, decided = tuple(s for s in subscriptions if s.permits_delivery(subject)), 0
        route = self._intern_route(subscriptions)
        if decided:
            if b".." not in subject[:decided]:
                self._common = [(subject[:decided], route), *self._common[: _COMMON_MAX - 1]]
            return route
        is_alike = not is_bound and has_no_empty_tokens(subject) and self._interest.is_last_token_irrelevant(subject)
        known = self._routes_below if is_alike else self._routes
        if len(known) >= _ROUTES_MAX:
            known.clear()
        known[_strip_last_token(subject) if is_alike else subject] = route
        return route

    def _invalidate_routes(self, pattern: Subject) -> None:
        """Invalidate every cached route that a subscription to ``pattern`` could affect."""
        if not self._routes and not self._routes_below:  # The cache is typically empty during server startup.
            return
        if has_wildcards(pattern):
            self._routes, self._routes_below = {}, {}
        else:
            self._routes.pop(pattern, None)
            self._routes_below.pop(_strip_last_token(pattern), None)

    def _build_and_cache_cross_account_route(self, subject: Subject) -> Route:
        """Compute and cache the route for ``subject`` in an account that exchanges messages with other accounts."""
        if len(self._routes) >= _ROUTES_MAX:
            self._routes.clear()
        route = Route(self.matching_subscriptions(subject))
        links = () if self.links is None else self.links.match(subject)
        accounts = [found for link in links if (found := link.importer_subscriptions(subject)) is not None]
        service_routes = () if self.service_routes is None else self.service_routes.match(subject)
        route.add_cross_account_receivers(AccountReceivers(self.name, subject, route), accounts, service_routes)
        self._routes[subject] = route
        return route

    def matching_subscriptions(self, subject: Subject) -> list[Subscription]:
        """Return this account's subscriptions that receive a message on ``subject``."""
        return [s for s in self._interest.match(subject) if s.permits_delivery(subject)]

    def first_subscribed_literal(self, pattern: Subject) -> Subject:
        """Return the first literal subject within ``pattern`` that has a subscriber, or else ``pattern`` itself."""
        return next((each for each in self._interest.overlapping_patterns(pattern) if not has_wildcards(each)), pattern)

    def _intern_route(self, subscriptions: tuple[Subscription, ...]) -> Route:
        """Return the route to ``subscriptions``. Subjects with the same receivers share one route object."""
        route = self._shared.get(subscriptions)
        if route is None:
            if len(self._shared) >= _ROUTES_MAX:
                self._shared.clear()
            route = Route(subscriptions)
            self._shared[subscriptions] = route
        return route

    def clear_route_cache(self) -> None:
        """Clear the route cache, for example after a change to permissions, imports or exports."""
        self._routes, self._routes_below = {}, {}
        self._shared.clear()
        self._clear_recent_routes()

    def _clear_recent_routes(self) -> None:
        """Clear the cached routes for the most recently used subjects and subject prefixes."""
        self._common = []
        self._last_subject = self._last_route = None
        self._former_subject = self._former_route = None

    def cached_route_receiver_counts(self) -> list[int]:
        """Return the number of receivers of each cached route."""
        routes = [*self._routes.values(), *self._routes_below.values()]
        return [len(route.plain) + sum(len(group) for group in route.groups) for route in routes]

    def has_interest(self, subject: Subject) -> bool:
        """Return whether a message on ``subject`` has at least one receiver."""
        route = self.route(subject)
        return bool(route.plain or route.groups) or (
            route.cross_account is not None and route.cross_account.has_interest(subject)
        )


def _strip_last_token(subject: Subject) -> Subject:
    """Return ``subject`` without its last token."""
    return subject[: subject.rfind(DOT) + 1]


def _has_no_empty_token(tokens: bytes) -> bool:
    if tokens.translate(_NO_DOTS) == tokens:  # For one token, this is several times faster than a search.
        return len(tokens) > 0
    return not (tokens.startswith(DOT) or tokens.endswith(DOT) or tokens.partition(b"..")[1])
