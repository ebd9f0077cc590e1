"""Compares what peers observe of a reloaded server with what they observe of a server that started so."""

import asyncio
import json
import re
import shutil
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from http import HTTPStatus
from itertools import permutations
from pathlib import Path
from typing import Any, Final, final

from refjs.configuration.options import ClusterConfig, LeafConfig, ServerOptions, TlsConfig
from refjs.core.account.claims.jwt import encode_base64url
from refjs.server.commands import running
from refjs.server.server import Server
from refjs.testing.identities import user_token
from tests.server.reloads.generator import HOST, ConfigPair, Settings, Site
from tests.server.reloads.peers import Peer, make_context
from tests.support import websocket_bytes
from tests.support.served_in_thread import Loop
from tests.support.token_cluster import Realm
from tests.support.waiting import eventually

_VOLATILE: Final = re.compile(
    "server_id|id|now|start|uptime|config_load_time|mem|cpu|client_id|nonce|xkey|ts|created|time|server|seq|update_time"
    "|(in|out)_.*(msgs|bytes)|total_connections|http_req_stats|last_active|first_ts|last_ts|api|subscriptions"
    "|connections|sublist_stats|client_connections|max_storage|gomemlimit|disk_io_wait_stats"
    "|leader|leader_since|peer|replicas|raft_group|pending|snapshot|founded"
)
"""The fields that depend on the time, on chance, or on the traffic so far. ``max_storage`` follows the free space."""
_LOGINS: Final = (("other", "other"), ("other", "changed"), ("new", ""), ("c", "c"), ("keep", "wrong"), ("", ""))
_SUBJECTS: Final = (b"a", b"b", b"c")
_PAYLOAD_SIZES: Final = (2_500, 4_000, 10_000, 30_000)
_BATCH: Final = b"NATS/1.0\r\nNats-Batch-Id: b\r\nNats-Batch-Sequence: %d\r\n%b\r\n"
_STREAM: Final = {"name": "S", "subjects": ["stored"], "storage": "memory", "allow_atomic": True}
_SETTLE_SECONDS: Final = 15.0
_RESPONSE_SECONDS: Final = 10.0


def _flatten(path: str, value: object) -> Iterator[tuple[str, object]]:
    if not isinstance(value, dict):
        yield path, value
        return
    for name, member in value.items():
        if not _VOLATILE.fullmatch(name):
            yield from _flatten(f"{path}/{name}", member)


@final
class _Visit:
    """The peers of one server. ``options`` tells them how to connect, but never what to expect."""

    def __init__(self, site: Site, loop: Loop, stack: ExitStack, options: ServerOptions) -> None:
        self._site, self._loop, self._stack = site, loop, stack
        self.options = options
        self.seen: dict[str, object] = {}
        self._early: dict[str, Peer] = {}
        self._neighbours = {"hub": self._start_hub()} if options.leafnodes else {}
        self.server = stack.enter_context(loop.serve(options))
        if options.cluster:
            self._neighbours["peer"] = stack.enter_context(loop.serve(self._describe_route_peer()))

    # -- connecting ---------------------------------------------------------------------------------------------

    def _describe_neighbour(self, name: str) -> tuple[ServerOptions, TlsConfig]:
        pair, log = self._site.regular, str(self._site.home / f"{name}.log")
        tls = TlsConfig(str(pair.cert_file), str(pair.key_file), self._site.ca, timeout=30 * 10**9)
        return ServerOptions(host=HOST, port=-1, name=name, log_file=log), tls

    def _start_hub(self) -> Server:
        options, tls = self._describe_neighbour("hub")
        either_way = replace(tls, verify=True, handshake_first=True, handshake_first_fallback=30 * 10**6)
        listener = LeafConfig(HOST, self._site.ports["hub"], tls=either_way, no_advertise=True)
        return self._stack.enter_context(self._loop.serve(replace(options, leafnodes=listener)))

    @property
    def _is_clustered(self) -> bool:
        return self.options.jetstream and self.options.cluster is not None

    def _describe_route_peer(self) -> ServerOptions:
        """In a JetStream cluster, either server may answer a request, so both get the same accounts and limits."""
        (options, tls), ours, home = self._describe_neighbour("peer"), self.options, self._site.home / "run"
        routes = (f"nats://r:r@{self._site.address('route')}",)
        cluster = ClusterConfig(host=HOST, port=self._site.ports["peer"], routes=routes, tls=tls, no_advertise=True)
        if not self._is_clustered or ours.cluster is None:
            return replace(options, cluster=cluster)
        shared = ("jetstream", "js", "security", "single_user", "limits", "tags", "feature_flags")
        return replace(
            options,
            **{name: getattr(ours, name) for name in shared},
            cluster=replace(cluster, name=ours.cluster.name),
            store_dir=str(home / "peer-store"),
            resolver=replace(ours.resolver, directory=ours.resolver.directory and str(home / "peer-jwt")),
        )

    def _open(self, port: str) -> Peer:
        return self._stack.enter_context(closing(Peer(self._site.ports[port])))

    def _log_in(self, user: str, password: str, context: ssl.SSLContext | None = None, port: str = "client") -> Peer:
        """Connect to the client port or the leaf node port. ``keep`` and ``b`` belong to the accounts A and B."""
        site, options, peer = self._site, self.options, self._open(port)
        tls = options.tls if port == "client" else (options.leafnodes or LeafConfig()).tls
        peer.greet(tls, context or make_context(site.regular))
        said = {"verbose": False, "headers": True, "no_responders": True, "name": f"{user}{len(self.seen)}"[:20]}
        account = {"keep": "A", "b": "B", "sys": "SYS"}.get(user) if user == password else None
        signature = encode_base64url(site.user.sign(peer.info.get("nonce", "").encode()))
        if options.resolver.in_use and account:
            said |= {"jwt": user_token(site.user, site.accounts[account]), "sig": signature}
        elif user == "nkey":
            said |= {"nkey": site.user.public, "sig": signature}
        elif user:
            said |= {"user": user, "pass": password, "auth_token": password}
        peer.write(b"CONNECT %b\r\n" % json.dumps(said).encode())
        peer.delay_max = _RESPONSE_SECONDS * self._is_clustered
        peer.exchange(b"SUB reply 9\r\n" if port == "client" else b"")
        return peer

    def connect_early_peers(self) -> None:
        """Connect the peers that stay during a reload. A peer that was refused before tries again."""
        wanted = {"client": ("keep", "client"), "importer": ("b", "client"), "sender": ("keep", "client")}
        for name, (user, port) in (wanted | ({"leaf": ("keep", "leaf")} if self.options.leafnodes else {})).items():
            if name not in self._early or self._early[name].closed:
                self._early[name] = self._log_in(user, user, port=port)

    async def reload_route_peer(self) -> None:
        """Give the other server the new shared settings, or only the new cluster name, which it has adopted."""
        if self._is_clustered:
            self._neighbours["peer"].reload(self._describe_route_peer())
        elif self.options.cluster and (peer := self._neighbours["peer"]).options.cluster:
            peer.reload(replace(peer.options, cluster=replace(peer.options.cluster, name=self.options.cluster.name)))

    def reconnect_closed_peers(self) -> None:
        """Let the peers that the reload has closed connect again, as client libraries do."""
        for peer in self._early.values():
            peer.exchange()
        self.connect_early_peers()

    def _read_page(self, page: str, context: ssl.SSLContext | None = None) -> tuple[Peer, dict[str, Any]]:
        with closing(Peer(self._site.ports["monitor"])) as peer:
            if self.options.monitor.tls_port:
                peer.start_tls(context or make_context(self._site.regular))
            peer.write(b"GET /%b HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n" % page.encode())
            body = peer.read_until(b"\0").partition(b"\r\n\r\n")[2]
            return peer, json.loads(body[body.index(b"{") : body.rindex(b"}") + 1]) if b"{" in body else {}

    def await_neighbours(self) -> None:
        """Wait for the route and the connection to the hub. If they never come, the observations show it."""
        remotes = (self.options.leafnodes or LeafConfig()).remotes
        hubs = sum(not each.disabled for each in remotes)
        for name, page, wanted in (("hub", "leafz", hubs), ("peer", "routez", 1)):
            if name in self._neighbours:
                count = eventually(
                    lambda: self._loop.call(_count_links(self._neighbours[name], page)),  # noqa: B023
                    lambda count: count == wanted,  # noqa: B023
                    _SETTLE_SECONDS,
                )
                self.seen[f"links of the {name}"] = count
        if self._is_clustered:
            servers = self.server, self._neighbours["peer"]
            self.seen["meta leader"] = eventually(lambda: self._loop.call(_are_healthy(servers)))
            self.seen["known statuses"] = eventually(lambda: self._loop.call(_know_each_other(servers)))

    # -- observing ----------------------------------------------------------------------------------------------

    def _note(self, name: str, value: object) -> None:
        self.seen.update(_flatten(name, value))

    def observe(self) -> dict[str, object]:
        """Return all observations by name."""
        self.await_neighbours()
        self._observe_pages()
        self._observe_handshakes()
        for user, password in (*_LOGINS, ("nkey", "")):
            with closing(self._log_in(user, password)) as peer:
                self._note(f"login {user}:{password}", peer.request("$SYS.REQ.USER.INFO"))
        late = {"client": self._log_in("keep", "keep"), "importer": self._log_in("b", "b")}
        for age, peers in (("early", self._early), ("new", late)):
            self._observe_routing(age, peers["client"], peers["importer"])
        self._observe_jetstream(self._early["sender"])
        self._observe_resolver()
        self._observe_files(self._early["sender"])
        self._observe_size_limits({"early client": self._early["client"], "new client": late["client"]})
        return self.seen

    def _observe_pages(self) -> None:
        for page in ("varz", "healthz", "jsz?accounts=1", "accountz?acc=A"):
            self._note(page, self._read_page(page)[1])
        self.seen.pop("varz/leafnodes", None)
        if self.options.resolver.in_use and self._early["client"].closed:
            # An operator's account is loaded when a user first logs in, which only the earlier configuration allowed.
            for name in ("accounts", "account_details", "total"):
                self.seen.pop(f"jsz?accounts=1/{name}", None)
            self.seen.pop("varz/jetstream/stats/accounts", None)
        for name, server in self._neighbours.items():
            with closing(Peer(server.port)) as peer:
                peer.greet(None, make_context(None))
                self.seen[f"addresses from the {name}"] = peer.info.get("connect_urls")

    def _observe_handshakes(self) -> None:
        site, options = self._site, self.options
        contexts = {
            "regular": make_context(site.regular),
            "stranger": make_context(site.stranger),
            "old anonymous": make_context(None, is_old=True),
        }
        for name, context in contexts.items():
            monitor, page = self._read_page("healthz", context)
            self._note(f"monitoring port, {name}", (monitor.tls, page))
            for port in ("client", "leaf") if options.leafnodes else ("client",):
                with closing(self._log_in("keep", "keep", context, port)) as peer:
                    self._note(f"{port} port, {name}", {"info": peer.info, "tls": peer.tls, "closed": peer.closed})
            if options.websocket:
                with closing(self._open("websocket")) as peer:
                    peer.start_tls(context)
                    peer.write(websocket_bytes.request())
                    self._note(f"websocket port, {name}", (peer.tls, peer.read_until(b"\r\n")))
            if options.cluster:
                with closing(self._open("route")) as peer:
                    peer.greet(None, context)
                    self._note(f"route port, {name}", {"info": peer.info, "tls": peer.tls})

    def _observe_routing(self, age: str, client: Peer, importer: Peer) -> None:
        """Publish on a few subjects in both accounts, to see permissions, mappings and imports."""
        subscribe = b"".join(b"SUB %b %d\r\n" % (each, sid) for sid, each in enumerate((*_SUBJECTS, b"from.a"), 1))
        publish = b"".join(b"PUB %b 1\r\n%b\r\n" % (each, each) for each in _SUBJECTS)
        steps = [client.exchange(subscribe), importer.exchange(subscribe)]
        steps += [client.exchange(publish), importer.exchange(publish), client.exchange()]
        lines = [
            [each.split()[:2] if each.startswith((b"MSG", b"HMSG")) else each[:60].partition(b"{")[0] for each in step]
            for step in steps
        ]
        self.seen[f"{age} clients"] = lines, client.closed, importer.closed
        self._note(f"{age} user", client.request("$SYS.REQ.USER.INFO"))
        for peer in (client, importer):
            peer.exchange(b"".join(b"UNSUB %d\r\n" % sid for sid in range(1, 5)))

    def _observe_jetstream(self, client: Peer) -> None:
        self._note("account", client.request("$JS.API.INFO"))
        replicas = {"num_replicas": 2 if self._is_clustered else 1}
        self._note("stream", client.request("$JS.API.STREAM.CREATE.S", _STREAM | replicas))
        for tag in ("az:1", "ssd") if self._is_clustered else ():
            placed = {"name": "P", "storage": "memory", "placement": {"tags": [tag]}, **replicas}
            self._note(f"stream on {tag}", client.request("$JS.API.STREAM.CREATE.P", placed))
            client.request("$JS.API.STREAM.DELETE.P")
        self._note(
            "second stream", client.request("$JS.API.STREAM.CREATE.T", {"name": "T", "storage": "memory", **replicas})
        )
        for name in "CDE":
            body = {"stream_name": "S", "config": {"durable_name": name, "ack_policy": "explicit"}}
            self._note(f"consumer {name}", client.request(f"$JS.API.CONSUMER.CREATE.S.{name}", body))
        client.request("stored", 1, _BATCH % (1, b""))
        self._note("batch", client.request("stored", 2, _BATCH % (2, b"Nats-Batch-Commit: 1\r\n")))
        client.request("stored", 3)
        lines = client.exchange(b"PUB $JS.API.CONSUMER.MSG.NEXT.S.C reply 0\r\n\r\n") + client.exchange()
        lines = lines or client.await_lines()
        self.seen["tokens of an ack subject"] = [line.count(b".") for line in lines if b"$JS.ACK" in line]

    def _observe_resolver(self) -> None:
        if self.options.resolver.directory:
            realm, system = Realm(), self._log_in("sys", "sys")
            realm.operator = self._site.operator
            for subject, body in (
                (b"UPDATE", realm.jwt(self._site.spare_account)),
                (b"DELETE", realm.deletion(self._site.accounts["B"])),
            ):
                self._observe_claims_request(system, subject, body.encode())
            self.seen["stored JWTs"] = sorted(each.name for each in Path(self.options.resolver.directory).iterdir())

    def _observe_claims_request(self, system: Peer, subject: bytes, body: bytes) -> None:
        """Wait for the response of each server with a resolver, so that none is taken for that of the next request."""
        lines = system.exchange(b"PUB $SYS.REQ.CLAIMS.%b reply %d\r\n%b\r\n" % (subject, len(body), body))
        lines += system.exchange()
        responders = 2 if self._is_clustered else 1
        while sum(line.startswith(b"{") for line in lines) < responders and (more := system.await_lines()):
            lines += more
        responses = [json.loads(line) for line in lines if line.startswith(b"{")]
        for response in responses:
            self._note(f"claims {subject!r} on {response['server']['name']}", response)
        if not responses:
            self._note(f"claims {subject!r}", lines)

    def _observe_files(self, client: Peer) -> None:
        options = self.options
        log = Path(options.log_file)
        size = log.stat().st_size
        client.exchange(b"HPUB logged 12 22\r\nNATS/1.0\r\n\r\n0123456789\r\n")
        self._log_in("keep", "keep").close()
        text = log.read_bytes()[size:].decode(errors="replace")
        marks = ("[DBG]", "[TRC]", "0123456789", "NATS/1.0")
        self.seen["log"] = [mark for mark in marks if mark in text], re.search(r"\d\d:\d\d:\d\d", text) is not None
        self.seen["pid file"] = bool(options.pid_file) and Path(options.pid_file).exists()
        self.seen["ports files"] = [each.read_text() for each in (self._site.home / "run").glob("*.ports")]

    def _observe_size_limits(self, clients: dict[str, Peer]) -> None:
        """Send ever larger messages and lines. This comes last, because a violation closes the connection."""
        for name, peer in (clients | ({"early leaf": self._early["leaf"]} if "leaf" in self._early else {})).items():
            verb, accepted = b"LMSG" if "leaf" in name else b"PUB", []
            for size in _PAYLOAD_SIZES:
                peer.exchange(b"%b big %d\r\n%b\r\n" % (verb, size, b"x" * size))
                accepted.append(not peer.closed)
            self.seen[f"payloads of the {name}"] = accepted
        sender = self._early["sender"]
        sender.exchange(b"SUB %b 7\r\n" % (b"x" * 2_500))
        self.seen["long line of an early client"] = sender.closed


async def _count_links(server: Server, page: str) -> int:
    return len(server.broker.leafnodes.links) if page == "leafz" else len(server.broker.source.process.routes())


async def _are_healthy(servers: tuple[Server, ...]) -> bool:
    pages = [each.broker.page("healthz", {}, 0) for each in servers]
    return all(each is not None and each.status == HTTPStatus.OK for each in pages)


async def _know_each_other(servers: tuple[Server, ...]) -> bool:
    """Return whether each server has the other's current tags and free space, by which it places streams."""
    rosters = [each._node.cluster._roster for each in servers if each._node and each._node.cluster]
    return all(
        getattr(roster.status(other.me), name, None) == getattr(other.status(other.me), name)
        for roster, other in permutations(rosters, 2)
        for name in ("cluster", "tags", "free_storage", "free_memory", "leaving", "asleep")
    )


def _observe_server(site: Site, loop: Loop, first: Settings, second: Settings | None) -> dict[str, object]:
    """Start a server on ``first``, reload ``second`` if there is one, and return the observations."""
    shutil.rmtree(site.home / "run", ignore_errors=True)
    (site.home / "run").mkdir()
    with ExitStack() as stack:
        visit = _Visit(site, loop, stack, site.install(first))
        visit.connect_early_peers()
        if second is not None:
            visit.await_neighbours()
            visit.options = site.install(second)
            error = loop.call(running.reload_config(visit.server, site.flags(), asyncio.Lock()))
            if error:
                return {"the reload's error": error}
            loop.call(visit.reload_route_peer())
            visit.reconnect_closed_peers()
        return visit.observe()


def find_differences(site: Site, loop: Loop, pair: ConfigPair) -> list[str]:
    """Return a line for each observation in which the reloaded server differs from the restarted one."""
    restarted = _observe_server(site, loop, pair.second, None)
    reloaded = _observe_server(site, loop, pair.first, pair.second)
    assert restarted["varz/server_name"] == "tested", "the monitoring port must have been read"
    return [
        f"{name}: {restarted.get(name)!s:.300} after a restart, but {reloaded.get(name)!s:.300} after a reload"
        for name in {**reloaded, **restarted}
        if restarted.get(name) != reloaded.get(name)
    ]
