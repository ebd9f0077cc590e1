"""Plays many short sequences of requests together on one cluster, and reduces each response to its outcome.

Each trace of a *round* has a stream of its own. All of them have the same server actions, and wait for each other
there. An *outcome* has what a user acts on: whether the request was served, its error code, and a few numbers.
"""

from collections import Counter
from collections.abc import Generator, Sequence
from itertools import groupby
from typing import Final, final

from refjs.conform.clusters.actions import Action, Verb, Via
from refjs.conform.clusters.operator import API, NO_RESPONDERS, Operator
from refjs.conform.clusters.servers import Servers
from refjs.conform.clusters.views import (
    ADVISORIES,
    HEALTHZ,
    INFO_MESSAGE,
    UNAVAILABLE,
    group_member_names,
    is_unavailable,
)
from refjs.conform.language.matching import Json, get_nested_field
from refjs.conform.owned.setups import SYSTEM
from refjs.core.types.units import MILLISECOND, SECOND, Nanos

_Waiting = Generator[None, None, Json]
"""Yields until something has arrived, and returns it."""

_TIMEOUT: Final[Nanos] = 5 * SECOND
"""The default timeout of the official clients."""
_ELECTIONS: Final[Nanos] = 15 * SECOND
_TICK: Final[Nanos] = 5 * MILLISECOND
_CLIENT_VERBS: Final = (Verb.REQUEST, Verb.PUBLISH, Verb.FETCH, Verb.SETTLE, Verb.LOOK)
_FIELDS: Final = (
    "config.num_replicas config.max_msgs state.messages state.last_seq state.consumer_count delivered.stream_seq "
    "num_pending num_ack_pending message.seq paused purged seq duplicate"
)
_CLUSTER_WIDE: Final = (f"{API}META.", f"{API}SERVER.", f"{API}ACCOUNT.PURGE.")
_COUNTED: Final = ("CREATED", "UPDATED", "DELETED", "PAUSE")


def play_round(servers: Servers, traces: Sequence[Sequence[Action]]) -> list[list[Json]]:
    """Return the outcome of each action of each trace. That of a server action is None."""
    player = _Player(servers)
    outcomes: list[list[Json]] = [[] for _ in traces]
    turns = sorted(range(len(traces)), key=lambda at: _turn_of(traces[at], at))
    while True:
        for _, together in groupby(turns, key=lambda at: _turn_of(traces[at], at)):
            running = [player.play_until_server_action(traces[at], outcomes[at]) for at in together]
            while running := [each for each in running if next(each, False) is None]:
                player.operator.receive_once(_TICK)
        if len(outcomes[0]) == len(traces[0]):
            return outcomes
        player.operate(traces[0][len(outcomes[0])])
        for each in outcomes:
            each.append(None)


def _turn_of(trace: Sequence[Action], number: int) -> int:
    """Traces that look at a server play first, and traces that change the whole cluster play last and alone."""
    if trace[-1].do is Verb.LOOK and trace[-1].subject != ADVISORIES:
        return -2
    return number if trace[-1].subject.startswith(_CLUSTER_WIDE) else -1


def _reduce_to_outcome(response: Json) -> Json:
    """Every error with the status 503 tells a client to try again, so all of them count as ``UNAVAILABLE``."""
    if is_unavailable(response) or get_nested_field(response, "error", "code") == NO_RESPONDERS:
        return UNAVAILABLE
    if error := get_nested_field(response, "error"):
        return {"error": {name: get_nested_field(error, name) for name in ("code", "err_code")}}
    return {path: value for path in _FIELDS.split() if (value := get_nested_field(response, *path.split(".")))}


@final
class _Player:
    def __init__(self, servers: Servers) -> None:
        self.operator = Operator(servers)
        self._now = servers.now

    def operate(self, action: Action) -> None:
        if action.do is Verb.WAIT:
            operator, end = self.operator, self._now() + _ELECTIONS
            conn, names = operator.ensure_connection(operator.up[0]), [(f"{API}STREAM.NAMES", b"")]
            while self._now() < end and is_unavailable(*operator.request_all(conn, names, SECOND // 4)):
                operator.receive_until(10 * _TICK)
            operator.receive_until(action.count * SECOND)
        elif action.do is Verb.REMOVE:
            request = Action(
                do=Verb.REQUEST, subject=f"{API}SERVER.REMOVE", json={"peer": action.server}, via=Via.SYSTEM
            )
            self.operator.perform_action(request, "")
        else:
            self.operator.perform_action(action, action.server)

    def play_until_server_action(self, trace: Sequence[Action], outcomes: list[Json]) -> Generator[None]:
        for action in trace[len(outcomes) :]:
            if action.do not in _CLIENT_VERBS:
                return
            if action.do is Verb.LOOK:
                outcomes.append(self._look(action))
            elif action.do is Verb.SETTLE:
                outcomes.append((yield from self._await_replicas(action)))
            else:
                outcomes.append(_reduce_to_outcome((yield from self._request(action))))

    def _request(self, action: Action) -> _Waiting:
        """Return the response to a request. A fetch acknowledges its message, and returns the message's sequence."""
        operator, end = self.operator, self._now() + _TIMEOUT
        inbox, stream = operator.begin_request(action), action.subject.split(".")[-2:][0]
        while not operator.has_response(inbox) and self._now() < end:
            if action.do is Verb.FETCH and (reply := operator.pop_ack_subject(stream)):
                confirmation = yield from self._request(Action(do=Verb.REQUEST, subject=reply, entry=action.entry))
                return None if is_unavailable(confirmation) else {"seq": int(reply.split(".")[-4])}
            yield
        return operator.pop_response(inbox)

    def _await_replicas(self, action: Action) -> _Waiting:
        """Poll as a script does. After a scale-down, it relies on the number of servers.

        nats-server lists the new number one commit of the metadata too early, with the status ``meta``. The poll
        continues then, because a request would race with that commit.
        """
        end, gap = self._now() + _TIMEOUT, 0
        while self._now() < end:
            info = yield from self._request(Action(do=Verb.REQUEST, subject=f"{API}STREAM.INFO.{action.subject}"))
            group, wanted = get_nested_field(info, "cluster"), get_nested_field(info, "config", "num_replicas")
            before = get_nested_field(group, "desired", "origin", "replicas")
            shrinks = isinstance(before, int) and isinstance(wanted, int) and before > wanted
            has_shrunk = shrinks and get_nested_field(group, "desired", "status", "type") != "meta"
            is_complete = len(group_member_names(group, self.operator)) == wanted
            if wanted is None or (is_complete and (has_shrunk or not get_nested_field(group, "desired"))):
                break
            resume, gap = self._now() + gap, gap + _TICK
            while self._now() < resume:
                yield
        return None

    def _look(self, action: Action) -> Json:
        operator = self.operator
        if action.subject == ADVISORIES:
            topics = [each.split(".")[3:] for each in operator.advisory_log]
            return dict(
                Counter(".".join(each[:2]) for each in topics if each[2:3] == [action.server] and each[1] in _COUNTED)
            )
        if action.subject == INFO_MESSAGE:
            # Only a new connection is sure to get a current INFO.
            info = operator.read_info(operator.ensure_connection(action.server, SYSTEM, label=" for INFO"))
            return {"jetstream": bool(get_nested_field(info, "jetstream"))}
        status, page = operator.servers.page(action.server, action.subject)
        if action.subject == HEALTHZ:
            return {"status": status}
        has_leader = bool(get_nested_field(page, "meta_cluster", "leader"))
        return {"disabled": bool(get_nested_field(page, "disabled")), "has_meta_leader": has_leader}
