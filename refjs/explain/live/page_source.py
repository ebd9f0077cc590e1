"""Answers the web page's requests from one examination, which all browser tabs share."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from http import HTTPStatus
from typing import Final, final

from refjs.conform.access import TargetError
from refjs.control.fields import ControlError, Json
from refjs.control.operations import OPERATIONS
from refjs.core.types.time_text import format_time
from refjs.core.types.units import MILLISECOND
from refjs.explain.live.examination import answer_or_list_problems
from refjs.explain.live.live_facts import LiveFacts
from refjs.explain.live.monitoring import Monitoring
from refjs.explain.live.server_rules import label_client
from refjs.explain.rules.answer import Question, QuestionError
from refjs.explain.rules.overview import LISTED_MAX, Overview, Selection

_INTERVAL_SECONDS: Final = 5
"""The shortest time between two examinations, or between two attempts to connect."""
_COST_FACTOR: Final = 5
"""An examination is reused for this many times the time that was spent on it."""


@final
class PageSource:
    """The connection and its latest examination. The methods block, and belong to one thread."""

    def __init__(
        self,
        open_sources: Callable[[], AbstractContextManager[Monitoring]],
        *,
        shows_payloads: bool = False,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._open_sources, self._shows_payloads, self._clock = open_sources, shows_payloads, clock
        self._stack = ExitStack()
        self._sources: Monitoring | None = self._stack.enter_context(open_sources())
        self._latest: _Examination | None = None
        self._failure = ""
        self._started_at, self._cost = float("-inf"), 0.0

    def close(self) -> None:
        """Close the connection."""
        self._sources = self._latest = None
        self._stack.close()

    def answer_pings(self) -> None:
        """Keep the connection open while no tab asks, and notice if it has ended."""
        try:
            for reader in filter(None, (self._sources.own, self._sources.system) if self._sources else ()):
                reader.receive_until(10 * MILLISECOND)
        except TargetError as error:
            self._on_connection_lost(error)

    def answer(self, name: str, request: Json) -> Json:
        """Return the reply to ``overview`` or ``explain``. Raise ``ControlError`` if there is none."""
        fields = {each.name: value for each in OPERATIONS[name].fields if (value := each.parse_from_request(request))}
        began = self._clock()
        try:
            if began - self._started_at >= self._refresh_interval:
                self._started_at, self._cost = began, 0.0
                self._sources = self._sources or self._stack.enter_context(self._open_sources())
                self._sources.own.flush()  # On a dead connection, each request would time out separately.
                self._latest = _Examination(LiveFacts(self._sources), shows_payloads=self._shows_payloads)
            if self._latest is not None:
                reply = self._latest.get_or_build_reply(name, fields)
                self._cost += self._clock() - began
                return reply | {"interval": round(self._refresh_interval)}
        except TargetError as error:
            self._on_connection_lost(error)
        raise ControlError(self._failure, HTTPStatus.SERVICE_UNAVAILABLE)

    @property
    def _refresh_interval(self) -> float:
        return max(_INTERVAL_SECONDS, _COST_FACTOR * self._cost)

    def _on_connection_lost(self, error: TargetError) -> None:
        self.close()
        self._failure = f"The connection to the server is lost. The page reconnects by itself.\n{error}"
        self._started_at, self._cost = self._clock(), 0.0


@final
class _Examination:
    def __init__(self, facts: LiveFacts, *, shows_payloads: bool) -> None:
        self._facts, self._overview = facts, Overview(facts, shows_payloads)
        self._began = facts.reader.link.now()
        self._replies: dict[str, Json] = {}
        """The facts do not remember a failed request, so every poll would otherwise send it again."""

    def get_or_build_reply(self, name: str, fields: Json) -> Json:
        if (key := repr((name, fields))) not in self._replies:
            self._replies[key] = (
                self._describe_server(fields) if name == "overview" else self._answer_explain_request(fields)
            )
        return self._replies[key] | {"unseen": list(self._facts.unseen), "partial": any(self._facts.unseen.values())}

    def _answer_explain_request(self, fields: Json) -> Json:
        try:
            return answer_or_list_problems(self._facts, Question(**fields)).to_json()
        except QuestionError as error:
            return ControlError(str(error)).reply()

    def _describe_server(self, fields: Json) -> Json:
        facts = self._facts
        return self._overview.to_json(Selection(**fields)) | {
            "now": format_time(facts.now() - (facts.reader.link.now() - self._began)),
            "members": _list_known_servers(facts),
            "connections": [
                {
                    "name": label_client(each),
                    "account": facts.account,
                    "subscriptions": each.get_integer("subscriptions"),
                }
                for each in facts.connections[:LISTED_MAX]
            ],
        }


def _list_known_servers(facts: LiveFacts) -> list[Json]:
    """Return the servers that the connection and the monitoring reports name, as the operation ``status`` does."""
    groups = [each["jetstream"]["meta"] for each in facts.servers]
    leaders = {each.get_string("leader") for each in groups}
    states = dict.fromkeys(leaders, "up")
    for group in groups:
        states |= {
            each.get_string("name"): "offline" if each.get_integer("offline") else "up"
            for each in group.get_object_array("replicas")
        }
    states |= {each.get_string("server_name"): "up" for each in (facts.reader.info, *facts.servers)}
    return [{"name": name, "state": state, "leader": name in leaders} for name, state in states.items() if name]
