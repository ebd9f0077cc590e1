"""``FaultProxy``, which puts the fault rules of a test server in front of any NATS server."""

import asyncio
import json
from contextlib import closing
from typing import Final, final
from urllib.parse import urlsplit

from refjs.control.actions import ON_LEADER
from refjs.control.background import BackgroundService
from refjs.control.fields import ControlError, Json, parse_fields
from refjs.control.operations import OPERATIONS, ROOT, SERVER
from refjs.control.proxy import Proxy
from refjs.control.rules import Rule, build_rule

_GREETING_SECONDS: Final = 5
_NATS_PORT: Final = 4222


@final
class FaultProxy(BackgroundService):
    """A context manager that runs a proxy for the server at ``url``, on a free port of 127.0.0.1.

    Entering the context returns a ``Control`` with the proxy's ``url``, and with the operations ``fault``, ``faults``
    and ``heal``. It raises ``ControlError`` if the server does not answer, or requires TLS. Clients log in themselves.
    """

    def __init__(self, url: str) -> None:
        try:
            parts = urlsplit(url if "://" in url else f"nats://{url}")
            host, port = parts.hostname if parts.scheme == "nats" else None, parts.port or _NATS_PORT
        except ValueError:
            host, port = None, 0
        if not host:
            raise ControlError("the URL must have the form nats://HOST:PORT")
        self._server = host, port
        self._proxy: Proxy | None = None

    async def _start(self) -> Json:
        await self._check_server()
        proxy = Proxy(*self._server)
        url = await proxy.start_listening()
        self._proxy = proxy
        return {"server": ROOT, "url": url, "urls": [url], "http_url": ""}

    async def _check_server(self) -> None:
        host, port = self._server
        try:
            async with asyncio.timeout(_GREETING_SECONDS):
                reader, writer = await asyncio.open_connection(host, port)
                with closing(writer):
                    needs_tls = json.loads((await reader.readline()).removeprefix(b"INFO")).get("tls_required")
        except OSError, ValueError, AttributeError:
            raise ControlError(f"no NATS server answers without TLS on port {port} of {host}", 503) from None
        if needs_tls:
            raise ControlError("the server requires TLS, which hides the messages from a proxy; use a port without it")

    async def _stop(self) -> None:
        proxy, self._proxy = self._proxy, None
        if proxy is not None:
            await proxy.close()

    async def _handle_request(self, name: str, request: Json) -> Json:
        assert self._proxy is not None, "a control exists only after the start"
        rules = self._proxy.rules
        if name not in ("fault", "faults", "heal"):
            raise ControlError(f"{name} needs a test server; a proxy has only fault, faults and heal", 409)
        fields = parse_fields(name, (*OPERATIONS[name].fields, SERVER), request)
        del fields[SERVER.name]
        if name == "fault":
            return rules.add(_check_rule(build_rule(fields)))
        return rules.list_faults({}) if name == "faults" else rules.heal(fields["id"], {})


def _check_rule(rule: Rule) -> Rule:
    if rule.action in ON_LEADER:
        raise ControlError(f"{rule.action} needs a test server, because a proxy cannot reach a stream's leader", 409)
    if rule.stream and rule.on in ("publish", "publish_request", "request"):
        raise ControlError("a proxy does not know the stream of a publish; select it by subject", 409)
    return rule
