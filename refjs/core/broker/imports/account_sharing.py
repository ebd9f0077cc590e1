"""Installation of each account's subject mappings, imports and exports in the router (PRO-ACC-002).

An import is active only if a matching export exists and authorizes the importer. When imports or exports change, only
the affected routes between accounts are rebuilt.
"""

from typing import final

from refjs.core.account.account import Account, StreamLink
from refjs.core.account.config import AccountConfig, MappingConfig, ServiceExport, ServiceImport, StreamImport
from refjs.core.account.mapping import (
    default_domain_mappings,
    domain_to_local_api_mappings,
    find_mapping_error,
    make_mappings,
)
from refjs.core.account.route import ServiceRoute
from refjs.core.account.sharing_rules import (
    creates_import_cycle,
    find_service_export,
    find_stream_export,
    service_import_transform,
    stream_import_transform,
)
from refjs.core.account.subscription import ONE_SERVER, Subscription
from refjs.core.broker.imports.service_import import ServiceImportRoute
from refjs.core.broker.imports.service_replies import ServiceReplies
from refjs.core.engine.accounts import AccountWatcher
from refjs.core.engine.engine import Engine
from refjs.core.subject.grammar import is_valid_pattern
from refjs.core.subject.interest import Interest
from refjs.core.types.units import Subject

_Stream = tuple[Account, StreamImport]
"""An active stream import, paired with its exporting account."""
_Service = tuple[Account, ServiceExport, ServiceImport]
"""An active service import, with its exporting account and the matching export."""


@final
class _Wiring:
    """The import and export routes that are currently installed for one account."""

    def __init__(self, account: Account) -> None:
        self.account = account
        self.config = account.config
        self.streams: list[_Stream] = []
        self.watch: _ImporterWatch | None = None
        self.services: list[_Service] = []
        self.callers = 0
        """The number of active imports of this account's services."""
        self.shadows: list[Subscription] = []
        """The shadow subscriptions, which advertise interest in the subjects of the account's service imports and
        replies.
        """
        self.mapping_shadows: list[Subscription] = []
        """The shadow subscriptions for the source subjects of the account's mappings."""


@final
class Sharing(AccountWatcher):
    """Keeps the router's mappings and cross-account routes in sync with the account configurations."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.answers = ServiceReplies(engine)
        self._wiring: dict[str, _Wiring] = {}
        self._attractions: dict[str, Subscription] = {}
        self._exporters: set[str] = set()
        """The names of all accounts that another account imports from.

        The set of exporter names can include accounts that do not exist and accounts that no longer have importers.
        """
        self._made: dict[str, list[ServiceImport]] = {}
        """The service imports that have been installed so far, which are used to detect import cycles.

        For service imports that are defined in JWTs, cycles are detected only at installation.
        """
        self._changed: dict[str, _Wiring] = {}
        """The accounts whose cross-account routes are out of date.

        An account's routes become out of date when the account is added or removed, or its imports or exports change.
        """
        self._is_waiting = True
        engine.shutdown_hooks.append(self.answers.cancel_requests_of_client)
        engine.accounts.add_watcher(self)
        self.resume_route_updates()

    def suspend_route_updates(self) -> None:
        """Suspend updates to the cross-account routes until ``resume_route_updates`` is called.

        Suspending route updates lets the caller change many accounts at once, while no messages are being published.
        """
        self._is_waiting = True

    def resume_route_updates(self) -> None:
        """Apply the account changes made since ``suspend_route_updates``, and resume immediate route updates."""
        self._is_waiting = False
        self._update_cross_account_routes()

    def on_account_added(self, account: Account) -> None:
        # An account that was removed and added again reuses its old record of installed routes.
        if account.name not in self._wiring:
            self._wiring[account.name] = _Wiring(account)
        self._install_mappings(account)
        self._apply_account_config_change(account)

    def rebuild_mappings(self) -> None:
        """Rebuild the subject mappings, which also depend on the cluster's name and on whether JetStream is on."""
        for account in self._engine.accounts.by_name.values():
            self._install_mappings(account)

    def _install_mappings(self, account: Account) -> None:
        account.mappings = make_mappings(self._collect_subject_mappings(account), self._engine.options.cluster_name)
        # A leaf node sends a message only if it knows of interest, so each source subject needs a shadow subscription.
        wiring = self._wiring[account.name]
        sources = [each.source.encode() for each in account.config.mappings if not find_mapping_error(each)]
        if self._serves_domain(account):
            sources.append(b"$JS.%b.API.>" % self._engine.options.domain.encode())
        old, wiring.mapping_shadows = wiring.mapping_shadows, [Subscription(each) for each in sources]
        wiring.mapping_shadows += [Subscription(each, ONE_SERVER) for each in sources if not each.startswith(b"$JS.")]
        for shadow in wiring.mapping_shadows:
            account.add_shadow_subscription(shadow)
        for shadow in old:
            account.remove_shadow_subscription(shadow)

    def on_account_changed(self, account: Account) -> None:
        self._install_mappings(account)
        if not _has_same_imports_exports(self._wiring[account.name].config, account.config):
            self._apply_account_config_change(account)
        self._wiring[account.name].config = account.config

    def on_account_removed(self, account: Account) -> None:
        self._apply_account_config_change(account)

    def _apply_account_config_change(self, account: Account) -> None:
        wiring = self._changed[account.name] = self._wiring[account.name]
        wiring.config = account.config
        if not self._is_waiting:
            self._update_cross_account_routes()

    def _collect_subject_mappings(self, account: Account) -> list[MappingConfig]:
        """Return an account's configured subject mappings and the mappings for the server's JetStream domains."""
        options = self._engine.options
        configs = list(account.config.mappings)
        if self._serves_domain(account):
            configs += domain_to_local_api_mappings(options.domain)
        for name, domain in options.default_js_domains:
            if name == account.name and domain:
                configs += default_domain_mappings(domain)
        return configs

    def _serves_domain(self, account: Account) -> bool:
        """Return whether requests for this server's domain end in its cluster, even if the server has no JetStream."""
        options = self._engine.options
        has_peers = not self._engine.cluster_view.is_standalone and account.config.jetstream is not None
        return bool(options.domain) and (options.jetstream or has_peers)

    # -- cross-account routes -----------------------------------------------------------------------------------

    def _update_cross_account_routes(self) -> None:
        """Update the cross-account routes to match the account configurations."""
        old_watches: list[_ImporterWatch] = []
        opened: dict[_Wiring, None] = {}
        for wiring in self._pop_accounts_to_rebuild():
            is_there = wiring.account.name in self._engine.accounts.by_name
            streams = self._collect_valid_stream_imports(wiring.account) if is_there else []
            if streams != wiring.streams:
                old_watches += [] if wiring.watch is None else [wiring.watch]
                wiring.streams, wiring.watch = streams, self._link_stream_imports(wiring.account, streams)
            services = self._record_valid_service_imports(wiring.account) if is_there else []
            if services != wiring.services:
                opened[wiring] = None
                self._adjust_importer_counts(services, 1, opened)
                self._adjust_importer_counts(wiring.services, -1, opened)
                wiring.services = services
        for wiring in opened:
            self._install_service_routes(wiring)
        # Remove the old shadow subscriptions after adding the new ones, so that unchanged subjects never lose interest.
        for watch in old_watches:
            watch.remove_stream_imports()

    def _pop_accounts_to_rebuild(self) -> list[_Wiring]:
        """Return the accounts whose routes must be rebuilt, and clear the record of changed accounts.

        If a change to one account may affect other accounts, all accounts are returned.
        """
        changed, self._changed = self._changed, {}
        for name, wiring in changed.items():
            self._made.pop(name, None)
            self._exporters.update(_exporting_accounts(wiring.config))
        if not any(self._can_affect_importers(wiring.config) for wiring in changed.values()):
            return list(changed.values())
        there = self._engine.accounts.by_name
        self._made = {}
        self._exporters = {name for account in there.values() for name in _exporting_accounts(account.config)}
        return [self._wiring[name] for name in there] + [
            wiring for name, wiring in changed.items() if name not in there
        ]

    def _can_affect_importers(self, config: AccountConfig) -> bool:
        """Return whether a change to an account can affect the imports of other accounts.

        A change can affect other accounts if the changed account has importers or may be part of an import cycle. In an
        import cycle, the order of the accounts determines which import is rejected.
        """
        if config.name in self._exporters:
            return True
        return any(creates_import_cycle(config.name, item, self._made) for item in config.service_imports)

    def _collect_valid_stream_imports(self, importer: Account) -> list[_Stream]:
        found: list[_Stream] = []
        for item in importer.config.stream_imports:
            exporter = self._engine.accounts.get(item.account)
            export = None if exporter is None else find_stream_export(exporter.config, importer.name, item)
            if exporter is not None and export is not None and not isinstance(stream_import_transform(item), str):
                found.append((exporter, item))
        return found

    def _link_stream_imports(self, importer: Account, streams: list[_Stream]) -> _ImporterWatch | None:
        links: list[tuple[Account, StreamLink]] = []
        for exporter, item in streams:
            transform = stream_import_transform(item)
            assert not isinstance(transform, str), transform
            link = StreamLink(importer, item.subject.encode(), transform, allow_trace=item.allow_trace)
            if exporter.links is None:
                exporter.links = Interest()
            exporter.links.insert(link.source, link)
            exporter.clear_route_cache()
            links.append((exporter, link))
        return _ImporterWatch(self._engine, importer, links) if links else None

    def _record_valid_service_imports(self, importer: Account) -> list[_Service]:
        """Return the account's valid service imports, and record them for cycle detection."""
        found: list[_Service] = []
        for item in importer.config.service_imports:
            exporter = self._engine.accounts.get(item.account)
            export = None if exporter is None else find_service_export(exporter.config, importer.name, item)
            if exporter is None or export is None or isinstance(service_import_transform(item), str):
                continue
            if not creates_import_cycle(importer.name, item, self._made):
                self._made.setdefault(importer.name, []).append(item)
                found.append((exporter, export, item))
        return found

    def _adjust_importer_counts(self, services: list[_Service], delta: int, opened: dict[_Wiring, None]) -> None:
        """Add ``delta`` to the import count of each account that exports one of ``services``.

        An exporting account is added to ``opened`` if it gains its first importer or loses its last importer.
        """
        for exporter, _, _ in services:
            wiring = self._wiring[exporter.name]
            if 0 in (wiring.callers, wiring.callers + delta):
                opened[wiring] = None
            wiring.callers += delta

    def _install_service_routes(self, wiring: _Wiring) -> None:
        """Install the routes for an account's service imports and for the replies that pass through the account."""
        account, old_shadows = wiring.account, wiring.shadows
        account.service_routes, wiring.shadows = None, []
        for exporter, export, item in wiring.services:
            transform = service_import_transform(item)
            assert not isinstance(transform, str), transform
            service_route = ServiceImportRoute(
                self._engine, self.answers, account, exporter, export, transform, share=item.share
            )
            pattern = item.subject.encode() if transform is None else transform.source
            self._insert_service_route(account, pattern, service_route, shadow_queues=(b"", ONE_SERVER))
        if wiring.services or wiring.callers:
            self._install_reply_route(account)
        account.clear_route_cache()
        for shadow in old_shadows:
            account.remove_shadow_subscription(shadow)

    def _install_reply_route(self, account: Account) -> None:
        service_route = self.answers.get_or_create_reply_route(account)
        self._insert_service_route(account, service_route.reply_wildcard, service_route, shadow_queues=(b"",))
        self._insert_service_route(account, service_route.pull_wildcard, service_route, shadow_queues=())
        if not self._engine.cluster_view.is_standalone and account.name not in self._attractions:
            # Subscribe to the service reply subjects, so that other servers forward service replies to this server.
            subscription = Subscription(service_route.reply_wildcard, sink=lambda *_: False)
            self._attractions[account.name] = subscription
            account.subscribe(subscription)

    def _insert_service_route(
        self, account: Account, pattern: Subject, service_route: ServiceRoute, shadow_queues: tuple[bytes, ...]
    ) -> None:
        """Add a route, and a shadow subscription in each of ``shadow_queues``. An empty name means no queue group."""
        if not is_valid_pattern(pattern):
            return
        if account.service_routes is None:
            account.service_routes = Interest()
        account.service_routes.insert(pattern, service_route)
        for queue in shadow_queues:
            shadow = Subscription(pattern, queue)
            account.add_shadow_subscription(shadow)
            self._wiring[account.name].shadows.append(shadow)


def _exporting_accounts(config: AccountConfig) -> list[str]:
    """Return the names of the accounts from which this account imports."""
    return [item.account for item in config.stream_imports] + [item.account for item in config.service_imports]


def _has_same_imports_exports(one: AccountConfig, other: AccountConfig) -> bool:
    """Return whether two account configurations have the same exports and imports."""
    same_exports = one.stream_exports == other.stream_exports and one.service_exports == other.service_exports
    return same_exports and one.stream_imports == other.stream_imports and one.service_imports == other.service_imports


@final
class _ImporterWatch:
    """Copies an importing account's subscriptions into the exporting accounts as shadow subscriptions.

    A shadow subscription advertises interest in a subject but does not receive messages itself.
    """

    def __init__(self, engine: Engine, importer: Account, links: list[tuple[Account, StreamLink]]) -> None:
        self._importer = importer
        self._engine = engine
        self._links = links
        self._positions: dict[Subject, list[int]] = {}
        self._patterns: Interest[int] = Interest()
        for index, (_, link) in enumerate(links):
            if is_valid_pattern(link.pattern):
                self._positions.setdefault(link.pattern, []).append(index)
                self._patterns.insert(link.pattern, index)
        self._shadows: list[dict[Subscription, Subscription]] = [{} for _ in links]
        for subscription in importer.subscriptions():
            self._update_exporter_interest(subscription)
        importer.observers.append(self._on_subscription_change)

    def remove_stream_imports(self) -> None:
        """Remove an account's stream imports and their shadow subscriptions from the exporting accounts."""
        self._importer.observers.remove(self._on_subscription_change)
        for index, (exporter, link) in enumerate(self._links):
            assert exporter.links is not None, "the exporting account must still hold this stream link"
            exporter.links.remove(link.source, link)
            if not len(exporter.links):
                exporter.links = None
            exporter.clear_route_cache()
            for shadow in self._shadows[index].values():
                exporter.remove_shadow_subscription(shadow)

    def _on_subscription_change(self, subscription: Subscription, _: int) -> None:
        self._update_exporter_interest(subscription)

    def _update_exporter_interest(self, subscription: Subscription) -> None:
        """Update the exporting accounts after a subscription in the importing account changes.

        The subscriptions of the server's built-in services are not copied to exporting accounts.
        """
        if subscription.sink is not None and subscription.local:
            return
        for pattern in self._patterns.overlapping_patterns(subscription.subject):
            for position in self._positions[pattern]:
                self._update_shadow_subscription(position, subscription)

    def _update_shadow_subscription(self, position: int, subscription: Subscription) -> None:
        """Create, replace or remove the exporting account's copy of ``subscription`` for one stream import."""
        exporter, link = self._links[position]
        exporter.clear_route_cache()
        wanted = link.subject_in_exporter(subscription.subject)
        old = self._shadows[position].pop(subscription, None)
        if self._importer.owns_subscription(subscription):
            shadow = Subscription(wanted, subscription.queue, peer=subscription.peer)
            shadow.weight = subscription.weight
            self._shadows[position][subscription] = shadow
            exporter.add_shadow_subscription(shadow)
        if old is not None:
            exporter.remove_shadow_subscription(old)
        self._engine.notify_interest_change(wanted)
