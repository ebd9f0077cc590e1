"""Plays each action on a cluster under test and on refjs cores, and waits until their views agree.

The cluster under test goes first. Where the rules leave a choice of servers or leaders, the cores then make the same
choice. A choice that the rules forbid cannot be followed, and so appears as a difference.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, final

from refjs.conform.clusters.actions import SERVER, Action, ClusterTrace, Layout, Verb
from refjs.conform.clusters.operator import API, Operator
from refjs.conform.clusters.servers import Cores, Servers
from refjs.conform.clusters.views import UNAVAILABLE, Probe, group_member_names
from refjs.conform.language.differences import FieldDifference, diff_message_parts, exact_pattern
from refjs.conform.language.matching import Json, get_nested_field
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from tests.conform.cluster_comparison.overview import Overview
from tests.conform.cluster_comparison.viewer import Viewer, probes_for_cluster

PATIENCE: Final[Nanos] = 45 * SECOND
"""How long the cluster under test may take to show a view. It may need several elections, one after another."""
_SETTLE: Final[Nanos] = 32 * SECOND
"""The virtual time in which the cores complete a change, or notice that a group has lost its quorum."""
_ELECTION: Final[Nanos] = 12 * SECOND
"""How long a group with a running majority must stay without a leader before it counts as leaderless."""
_STATUS: Final[Nanos] = 2 * SECOND
"""How long a new or reloaded server may take to report its tags and free space, which no view shows."""
_MOVE: Final[Nanos] = 8 * SECOND
_LIST: Final[Nanos] = 5 * SECOND
"""The timeout of a view. nats-server waits four seconds for the leaders before it sends an incomplete list."""
_POLL: Final[Nanos] = 300 * MILLISECOND
_START: Final = Action(do=Verb.REQUEST, subject=f"{API}STREAM.NAMES")
_REMOVE: Final = "SERVER.REMOVE"


class Difference(NamedTuple):
    """A view that still differed when the time was up, after the last action of ``trace``."""

    trace: ClusterTrace
    probe: Probe | None
    """The source of the view, or None for the reply to the action."""
    field: FieldDifference
    expected: Json
    actual: Json
    down: int
    """The number of servers that are down."""

    @property
    def symptom(self) -> str:
        """The difference in one line."""
        view = f"reply {self.trace.actions[-1].name}" if self.probe is None else self.probe.name
        values = " instead of ".join(json.dumps(each) for each in (self.field.actual, self.field.expected))
        path = self.field.location.removeprefix("json").lstrip(".")
        return f"{view} {path} {values}; {self.down} down".replace('"', "")


class _Turn(NamedTuple):
    """An action with its server, and the choices that the cluster under test has made."""

    action: Action
    server: str
    placements: Mapping[str, Sequence[str]]
    leaders: dict[str, str]


@final
class _Reference:
    """The cores that provide the expected views."""

    def __init__(self, layout: Layout, profile: ReleaseBehaviour) -> None:
        self.cores = Cores(layout, profile)
        self.cores.cluster.run(_SETTLE)
        self.operator = Operator(self.cores)
        self.overview = Overview(self.cores)

    def replay_turn(self, turn: _Turn) -> Json:
        self.cores.set_preferred_placements(turn.placements)
        reply = _perform_action(self.operator, turn.action, turn.server)
        self.operator.receive_until(_SETTLE)
        self.cores.cluster.check()
        self.overview.refresh_from_leaders()
        return reply

    def adopt_target_leaders(self, turn: _Turn) -> None:
        self.cores.transfer_leadership(turn.leaders)
        self.overview.refresh_from_leaders()


def _perform_action(operator: Operator, action: Action, server: str) -> Json:
    reply = operator.perform_action(action, server)
    # A removed server may return after five minutes, and the two clusters have different clocks.
    if action.name == _REMOVE and get_nested_field(reply, "success") and server in operator.up:
        operator.receive_until(SECOND)
        operator.stop_server(server)
    return reply


@final
class Comparison:
    """One trace in progress."""

    def __init__(
        self, target: Servers, profile: ReleaseBehaviour, *, strict: bool = False, patience: Nanos = PATIENCE
    ) -> None:
        self._target = Operator(target)
        self._profile = profile
        self._strict = strict
        self._patience = patience
        self._reference = _Reference(target.layout, profile)
        self._turns: list[_Turn] = []
        self._lasting: set[tuple[Probe | None, str]] = set()
        """The views and fields that have outlasted the patience once, and are not waited for again."""

    @property
    def overview(self) -> Overview:
        """The state of the cores, which is that of the cluster under test while no view differs."""
        return self._reference.overview

    @property
    def trace(self) -> ClusterTrace:
        """The actions so far."""
        return ClusterTrace(layout=self.overview.layout, actions=[each.action for each in self._turns])

    def play(self, actions: Sequence[Action]) -> Iterator[Difference]:
        """Perform the possible actions, and yield the differences after the last one."""
        found: Iterable[Difference] = self._compare_cluster_state(_Turn(_START, "", {}, {}), {})
        self._target.receive_until(_STATUS)
        for action in actions:
            list(found)  # Waiting for the views lets the cluster settle.
            found = self._perform_and_compare(action)
        yield from found

    def _perform_and_compare(self, action: Action) -> Iterator[Difference]:
        server = self.overview.target_server_of_action(action)
        if server is None:
            return
        roles = self._leader_labels_after_stepdown(action, server)
        actual = _perform_action(self._target, action, server)
        self._turns.append(_Turn(action, server, self._poll_stream_placements(action, _MOVE), {}))
        expected, viewer = self._reference.replay_turn(self._turns[-1]), Viewer(self._target, action, {})
        yield from self._find_differences(None, *map(viewer.normalize_action_reply, (expected, actual)))
        # The cluster under test may elect a leader where refjs does not, and the two look alike until it does.
        if self.overview.has_majority_without_leader():
            self._target.receive_until(_ELECTION)
        yield from self._compare_cluster_state(self._turns[-1], roles)
        if action.do in (Verb.ADD, Verb.RELOAD):
            self._target.receive_until(_STATUS)

    def _leader_labels_after_stepdown(self, action: Action, server: str) -> dict[str, dict[str, str]]:
        """Return the names under which the leader is compared after a step-down, by stream."""
        stream = {"META.LEADER.STEPDOWN": "", "STREAM.LEADER.STEPDOWN": action.subject.rpartition(".")[2]}.get(
            action.name
        )
        facts = self.overview.streams.get(stream or "")
        leader = self.overview.meta_leader if facts is None else facts.leader
        preferred = server if get_nested_field(action.json, "placement", "preferred") == SERVER else ""
        return {} if stream is None else {stream: {preferred: "the preferred server", leader: "the previous leader"}}

    def _poll_stream_placements(self, action: Action, patience: Nanos) -> dict[str, Sequence[str]]:
        """Return the servers that the cluster under test has chosen for each stream."""
        target, overview = self._target, self.overview
        names = list(overview.streams)
        if action.name == "STREAM.CREATE":
            names.append(action.subject.rpartition(".")[2])
        requests = [(f"{API}STREAM.INFO.{name}", b"") for name in names]
        placements = dict(self._turns[-1].placements) if self._turns else {}
        end = target.servers.now() + patience
        while True:
            target.receive_until(_POLL if action.do in (Verb.REQUEST, Verb.RESTORE) else 0)
            infos = target.request_all(target.ensure_connection(target.up[0]), requests, SECOND)
            groups = {name: get_nested_field(info, "cluster") for name, info in zip(names, infos, strict=True)}
            placements |= {
                name: group_member_names(get_nested_field(each, "desired") or each, target)
                for name, each in groups.items()
                if each
            }
            if not any(get_nested_field(each, "desired") for each in groups.values()) or target.servers.now() >= end:
                return placements
            target.receive_until(_POLL)

    def _compare_cluster_state(self, turn: _Turn, roles: Mapping[str, Mapping[str, str]]) -> list[Difference]:
        end, viewer = self._target.servers.now() + self._patience, Viewer(self._target, turn.action, roles)
        expected = self._collect_reference_cluster_views(turn, roles)
        while True:
            timeout = SECOND if all(each is UNAVAILABLE for each in expected.values()) else _LIST
            actual = viewer.collect_views([*expected], timeout)
            found = [
                each for probe in expected for each in self._find_differences(probe, expected[probe], actual[probe])
            ]
            differing = {(each.probe, each.field.location) for each in found}
            if differing <= self._lasting or self._target.servers.now() >= end:
                self._lasting |= differing
                break
            expected = {each.probe: each.expected for each in found if each.probe is not None}
            if self._turns and (placements := self._poll_stream_placements(turn.action, 0)) != turn.placements:
                turn = self._replay_on_fresh_reference(turn._replace(placements=placements))
                expected = self._collect_reference_cluster_views(turn, roles)
            self._target.receive_until(_POLL)
        turn.leaders.update(viewer.leaders)
        self._reference.adopt_target_leaders(turn)
        return found

    def _collect_reference_cluster_views(
        self, turn: _Turn, roles: Mapping[str, Mapping[str, str]]
    ) -> dict[Probe, Json]:
        return Viewer(self._reference.operator, turn.action, roles).collect_views(
            [*probes_for_cluster(self.overview)], _LIST
        )

    def _replay_on_fresh_reference(self, last: _Turn) -> _Turn:
        """Play the trace on new cores, because the cluster under test has chosen servers later than expected."""
        leader, self._turns[-1] = self.overview.meta_leader, last
        self._reference = _Reference(self.overview.layout, self._profile)
        self._reference.cores.transfer_leadership({"": leader})
        for turn in self._turns:
            self._reference.replay_turn(turn)
            self._reference.adopt_target_leaders(turn)
        return last

    def _find_differences(self, probe: Probe | None, expected: Json, actual: Json) -> Iterator[Difference]:
        for each in diff_message_parts({"json": exact_pattern(expected)}, {"json": actual}, {}):
            if self._strict or each.imitation is None:
                yield Difference(self.trace, probe, each, expected, actual, len(self.overview.down))
