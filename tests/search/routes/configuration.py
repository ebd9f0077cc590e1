"""Writes the configuration files of a deployment, and the subjects that its client must use."""

import json
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple, final

from refjs.conform.traces.run import PREFIX
from refjs.conform.traces.trace import MARK, Request, Subscribe, Trace
from tests.search.routes.deployment import GUEST, OWNER, Access, Change, Deployment, Site

type Settings = dict[str, Any]

HOST: Final = "127.0.0.1"
_API: Final = "$JS.API."
_REPLIES: Final = ("$JS.ACK.>", "$JS.FC.>", "$JS.SNAPSHOT.>")


class Ports(NamedTuple):
    """The ports of one server."""

    clients: int
    monitor: int
    routes: int
    leaves: int


@final
class Configuration:
    """The files of ``deployment`` before or after its reload. The imports cover the subjects of ``trace``."""

    def __init__(self, deployment: Deployment, trace: Trace, *, is_reloaded: bool) -> None:
        self.deployment = deployment
        self._lacks = Change.NOTHING if is_reloaded else deployment.change
        is_renamed = is_reloaded and deployment.change in (Change.RENAME, Change.WITHDRAW)
        self._source, self._guest_api = f"source{1 + is_renamed}", f"JS{1 + is_renamed}.API."
        requests = (each.subject for each in trace.steps if isinstance(each, Request))
        self._published = _find_first_tokens(each for each in requests if not each.startswith("$JS."))
        subscribed = [each.subject for each in trace.steps if isinstance(each, Subscribe)]
        self._subscribed = _find_first_tokens(each for each in subscribed if not each.startswith("$JS."))
        domain = deployment.sites[deployment.home].name
        self._owner_api = f"$JS.{domain}.API." if deployment.access is Access.DOMAIN else _API

    @property
    def has_leaf_connections(self) -> bool:
        """Whether the remotes are enabled."""
        return self._lacks is not Change.CONNECT

    def address_subject(self, subject: str) -> str:
        """Return the subject on which the client at the entry publishes what a direct client sends to ``subject``."""
        deployment = self.deployment
        if subject.startswith(_API):
            is_renamed = deployment.importer is not None and deployment.renames_api
            return (self._guest_api if is_renamed else self._owner_api) + subject.removeprefix(_API)
        is_mapped = deployment.mapper is not None and subject.partition(".")[0] in self._published
        return f"{self._source}.{subject}" if is_mapped else subject

    def write_files(self, ports_of: Callable[[str], Ports]) -> dict[str, str]:
        """Return the text of each server's file."""
        return {
            name: "".join(
                f"{key}: {json.dumps(value, ensure_ascii=False)}\n"
                for key, value in self._build_settings(position, index, ports_of).items()
            )
            for position, site in enumerate(self.deployment.sites)
            for index, name in enumerate(site.servers)
        }

    def _build_settings(self, position: int, index: int, ports_of: Callable[[str], Ports]) -> Settings:
        deployment, site = self.deployment, self.deployment.sites[position]
        ports = ports_of(site.servers[index])
        settings: Settings = {
            "server_name": site.servers[index],
            "http": f"{HOST}:{ports.monitor}",
            "accounts": self._build_accounts(position),
            "leafnodes": {"listen": f"{HOST}:{ports.leaves}", "no_advertise": True, "reconnect": "100ms"},
        }
        domain = {"domain": site.name} if site.has_domain else {}
        if index < site.stores:
            settings["jetstream"] = domain
        elif domain and site.shares_domain:
            settings["jetstream"] = {"enabled": False, **domain}
        if site.size > 1:
            routes = [f"nats://{HOST}:{ports_of(each).routes}" for each in site.servers[: site.stores or site.size]]
            # With one route for each pair of servers, as in refjs, nats-server keeps the order between accounts.
            settings["cluster"] = {
                "name": site.name,
                "listen": f"{HOST}:{ports.routes}",
                "routes": routes,
                "pool_size": -1,
            }
        if hubs := deployment.list_hubs(position):
            settings["leafnodes"]["remotes"] = [
                each for hub in hubs for each in self._build_remotes(hub, index, ports_of)
            ]
        if deployment.access is Access.EMPTY_DOMAIN:
            settings["default_js_domain"] = {OWNER: ""}
        elif deployment.access is Access.DEFAULT_DOMAIN and position == deployment.owner_entry:
            settings["default_js_domain"] = {OWNER: deployment.sites[deployment.home].name}
        return settings

    def _build_remotes(self, hub: Site, index: int, ports_of: Callable[[str], Ports]) -> list[Settings]:
        address = f"{HOST}:{ports_of(hub.choose_server(index)).leaves}"
        return [
            {"url": f"nats://{name}:{name}@{address}", "account": name, "disabled": not self.has_leaf_connections}
            for name in (OWNER, GUEST)
        ]

    def _build_accounts(self, position: int) -> Settings:
        deployment = self.deployment
        accounts: Settings = {name: {"users": [{"user": name, "password": name}]} for name in (OWNER, GUEST)}
        if deployment.sites[position].stores and self._lacks is not Change.ENABLE:
            accounts[OWNER]["jetstream"] = "enabled"
        if self._lacks is Change.SHARE:
            return accounts
        if position == deployment.mapper:
            accounts[GUEST if deployment.maps_for_guest else OWNER]["mappings"] = {f"{self._source}.>": ">"}
        if position == deployment.importer:
            accounts[OWNER]["exports"], accounts[GUEST]["imports"] = self._build_sharing()
        return accounts

    def _build_sharing(self) -> tuple[list[Settings], list[Settings]]:
        is_mapped_later = self.deployment.mapper is not None and not self.deployment.maps_for_guest
        services = [*_REPLIES, *_list_patterns([self._source] if is_mapped_later else self._published)]
        streams = ["$JS.EVENT.>", *_list_patterns(self._subscribed)]
        api = f"{self._owner_api}>"
        exports: list[Settings] = [{"service": each, "response_type": "stream"} for each in (api, *services)]
        imports: list[Settings] = [
            {"service": {"account": OWNER, "subject": api}, "to": self.address_subject(f"{_API}>")}
        ]
        imports += [{"service": {"account": OWNER, "subject": each}} for each in services]
        imports += [{"stream": {"account": OWNER, "subject": each}} for each in streams]
        return exports + [{"stream": each} for each in streams], imports


def _find_first_tokens(subjects: Iterable[str]) -> list[str]:
    return sorted({each.partition(".")[0].replace(MARK, PREFIX) for each in subjects} - {"", "*", ">", "_INBOX"})


def _list_patterns(tokens: Iterable[str]) -> list[str]:
    return [pattern for token in tokens for pattern in (token, f"{token}.>")]
