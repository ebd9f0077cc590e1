"""Asks the servers for ``/healthz`` and ``/jsz`` throughout a run, as an orchestrator and a metrics exporter do."""

import json
from typing import Any, final

from refjs.core.broker.broker import Broker
from refjs.core.types.units import Nanos
from sim.histories.history import History
from sim.histories.records import Monitored, Sized


@final
class Monitor:
    """Records each change of a server's health, and each total of ``/jsz`` that its streams do not add up to."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._errors: dict[str, str] = {}

    def ask_server(self, server: str, broker: Broker, now: Nanos, streams: list[Sized]) -> None:
        """Request both pages at the time ``now`` of the server's clock. ``streams`` describes its replicas."""
        error = read_health_error(broker, now)
        wrong = _list_wrong_totals(_read_page(broker, "jsz", now), streams)
        if wrong or error != self._errors.get(server):
            self._errors[server] = error
            self._history.add(Monitored(self._history.now, server, error, wrong))


def read_health_error(broker: Broker, now: Nanos) -> str:
    """Return the error of a server's ``/healthz``, which is empty if the server is healthy."""
    return str(_read_page(broker, "healthz", now).get("error", ""))


def _read_page(broker: Broker, name: str, now: Nanos) -> dict[str, Any]:
    page = broker.page(name, {"consumers": "true"}, now)
    assert page is not None, "the server has this page"
    fields: dict[str, Any] = json.loads(page.text)
    return fields


def _list_wrong_totals(page: dict[str, Any], streams: list[Sized]) -> tuple[tuple[str, int, int], ...]:
    held = {
        "streams": len(streams),
        "messages": sum(each.messages for each in streams),
        "bytes": sum(each.size for each in streams),
    }
    return tuple((name, count, page.get(name, 0)) for name, count in held.items() if page.get(name, 0) != count)
