"""Answers the web page's requests from one examination, which all browser tabs share."""

import time
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack, closing
from dataclasses import replace
from http import HTTPStatus
from typing import Final, final

from refjs.conform.connections.access import TargetError
from refjs.control.fields import ControlError, Json
from refjs.control.operations import OPERATIONS
from refjs.core.types.time_text import format_time
from refjs.core.types.units import MILLISECOND
from refjs.explain.live.census import Census
from refjs.explain.live.examination import answer_or_list_problems, describe_target, list_unexamined
from refjs.explain.live.live_facts import LiveFacts
from refjs.explain.live.monitoring import Monitoring
from refjs.explain.live.server_rules import label_client
from refjs.explain_rules.answer import Question, QuestionError
from refjs.explain_rules.overview import LISTED_MAX, Overview, Selection
from refjs.explain_rules.record import Decision

_INTERVAL_SECONDS: Final = 5
"""The shortest time between two examinations, or between two attempts to connect."""
_COST_FACTOR: Final = 5
"""An examination is reused for this many times the time that was spent on it. An outage ends the reuse."""
_ROLL_CALL_SECONDS: Final = 2
"""The time between two checks that the servers of a cluster still answer. A check is one small request."""
_SAME_POLL_SECONDS: Final = 0.9
"""Requests within this time belong to one poll, whose replies the page draws together."""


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
        self._called_at = float("-inf")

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
            is_due = began - self._started_at >= self._refresh_interval
            if not self._notice_silent_servers(began, is_due=is_due) and is_due:
                self._started_at, self._cost = began, 0.0
                self._sources = self._sources or self._stack.enter_context(self._open_sources())
                self._sources.own.flush()  # On a dead connection, each request would time out separately.
                if self._latest is not None:
                    self._latest.facts.close()
                facts = LiveFacts(self._sources)
                self._latest = _Examination(facts, shows_payloads=self._shows_payloads)
            if self._latest is not None:
                reply = self._latest.get_or_build_reply(name, fields)
                self._cost += self._clock() - began
                return reply | {"interval": round(self._refresh_interval)}
        except TargetError as error:
            self._on_connection_lost(error)
        raise ControlError(self._failure, HTTPStatus.SERVICE_UNAVAILABLE)

    def _notice_silent_servers(self, now: float, *, is_due: bool) -> bool:
        """Return whether a server has just fallen silent. That is shown first, since an examination is then slow."""
        if self._sources is None or (latest := self._latest) is None or not self._sources.own.is_clustered:
            return False
        if latest.warning is not None:
            return now - self._called_at < _SAME_POLL_SECONDS
        if not is_due and now - self._called_at < _ROLL_CALL_SECONDS:
            return False
        self._sources.own.flush()  # If the connection's own server hangs, the roll call merely seems not to work.
        with closing(Census(self._sources.own, latest.facts.census.answered)) as census:
            if census.call_known_servers() and (finding := census.explain(is_something_missing=False)):
                latest.warning, self._started_at = replace(finding, at=latest.facts.now()), float("-inf")
        self._called_at = self._clock()
        return latest.warning is not None

    @property
    def _refresh_interval(self) -> float:
        if self._latest is not None and self._latest.facts.has_outage():
            # The time was spent on waiting, which is no work for the servers.
            return max(_INTERVAL_SECONDS, self._cost + _ROLL_CALL_SECONDS)
        return max(_INTERVAL_SECONDS, _COST_FACTOR * self._cost)

    def _on_connection_lost(self, error: TargetError) -> None:
        has_other_servers = self._sources is not None and self._sources.own.is_clustered
        self.close()
        self._failure = f"The connection to the server is lost. The page reconnects by itself.\n{error}"
        self._started_at, self._cost = float("-inf") if has_other_servers else self._clock(), 0.0


@final
class _Examination:
    def __init__(self, facts: LiveFacts, *, shows_payloads: bool) -> None:
        self.facts, self._overview = facts, Overview(facts, shows_payloads)
        self.warning: Decision | None = None
        """Names the servers that have fallen silent since this examination."""
        self._began = facts.reader.link.now()
        self._replies: dict[str, Json] = {}
        """The facts do not remember a failed request, so every poll would otherwise send it again."""

    def get_or_build_reply(self, name: str, fields: Json) -> Json:
        if (key := repr((name, fields))) not in self._replies:
            self._replies[key] = (
                self._describe_server(fields) if name == "overview" else self._answer_explain_request(fields)
            )
        reply = self._replies[key] | {"unseen": list(self.facts.unseen), "partial": any(self.facts.unseen.values())}
        return _add_warning(reply, self.warning) if self.warning and name == "overview" else reply

    def _answer_explain_request(self, fields: Json) -> Json:
        try:
            return answer_or_list_problems(self.facts, Question(**fields)).to_json()
        except QuestionError as error:
            return ControlError(str(error)).reply()

    def _describe_server(self, fields: Json) -> Json:
        facts = self.facts
        return self._overview.to_json(Selection(**fields)) | {
            "now": format_time(facts.now() - (facts.reader.link.now() - self._began)),
            "examined": describe_target(facts),
            "not_examined": list_unexamined(facts, Question(), []),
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


def _add_warning(overview: Json, warning: Decision) -> Json:
    """Put a finding about silent servers in front of the problems of an overview."""
    shifted = [
        each | {"effect_of": each["effect_of"] + 1} if "effect_of" in each else each for each in overview["problems"]
    ]
    members = [each | {"state": "offline"} if each["name"] in warning.servers else each for each in overview["members"]]
    return overview | {
        "problems": [warning.to_json(), *shifted],
        "problem_count": overview["problem_count"] + 1,
        "members": members,
    }


def _list_known_servers(facts: LiveFacts) -> list[Json]:
    """Return the servers that the connection and the monitoring reports name, as the operation ``status`` does."""
    leaders = {each["jetstream"]["meta"].get_string("leader") for each in facts.servers}
    census, outage = facts.census, facts.explain_silent_servers()
    states = dict.fromkeys([facts.reader.info.get_string("server_name"), *census.members, *census.answered], "up")
    states |= dict.fromkeys([*census.offline, *(outage.servers if outage else ())], "offline")
    return [{"name": name, "state": state, "leader": name in leaders} for name, state in states.items() if name]
