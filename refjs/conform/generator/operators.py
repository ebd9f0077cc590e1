"""Draws the layout of a cluster, and the actions of its operator and its clients, from the cluster's current state."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from random import Random
from typing import Final, TypeAlias, TypeVar, final

from msgspec.structs import replace

from refjs.conform.clusters import actions
from refjs.conform.clusters.actions import ACCOUNT, IMPORTER, OWNER, SERVER, SERVER_ID, Action, Layout, Verb, Via
from refjs.conform.clusters.operator import API
from refjs.conform.clusters.overview import Overview, StreamFacts
from refjs.conform.clusters.servers import CLUSTER
from refjs.conform.generator.faulty_requests import faulty_requests
from refjs.conform.matching import Json
from refjs.conform.traces.setup import Account, Import, Limits, Setup
from refjs.core.types.config import Retention, StorageKind
from refjs.core.types.units import SECOND

_T = TypeVar("_T")
_Object: TypeAlias = dict[str, Json]

_STREAMS: Final = ("S", "T")
_CONSUMERS: Final = ("C", "D")
_TAGS: Final = (("a", "az:1"), ("a", "az:2"), ("a", "b", "az:3"), ("b", "az:1"), ("b", "az:2"))
_SERVERS_MAX: Final = 6
_LONG_TIME: Final = 3600 * SECOND
"""Longer than a trace, because the two clusters have different clocks."""
_FOR_HEADERS: Final[_Object] = {
    "allow_atomic": True,
    "allow_msg_ttl": True,
    "allow_rollup_hdrs": True,
    "duplicate_window": _LONG_TIME,
}
_SAFE_REPLICAS: Final = 3
_ATTEMPTS: Final = 200


@final
class ActionGenerator:
    """Generates the trace with a given seed and number. Each trace enables a random subset of the kinds of action."""

    def __init__(self, seed: int, number: int, *, has_tiers: bool = True) -> None:
        self._chance = Random(f"cluster/{seed}/{number}")  # noqa: S311 - not a secret
        self.layout = self._draw_cluster_layout(has_tiers=has_tiers)
        self.length = self._random_choice(12, 20, 30)
        self._kinds = [(kind, weight) for kind, weight, odds in KINDS if self._is_true_with_probability(odds)]
        self._is_in_memory = self._is_true_with_probability(0.15)
        """nats-server keeps a memory stream only while a quorum runs, so such a trace stops one server at a time."""
        self._is_odd = self._is_true_with_probability(0.4)
        self._has_outages = any(kind in _OUTAGES for kind, _ in self._kinds)
        self._has_headers = self._is_true_with_probability(0.4)
        self._sends_faults = self._is_true_with_probability(0.4)
        self._loses_quorum = self._sends_faults and self._has_outages and self._is_true_with_probability(0.5)
        """Whether the trace stops servers until the metadata group has no leader."""
        self._situations: set[tuple[bool, ...]] = set()
        """The states of the cluster in which the trace has sent the faulty requests."""
        self._name = _STREAMS[0]
        self._state: Overview

    def _is_true_with_probability(self, probability: float) -> bool:
        return self._chance.random() < probability

    def _random_choice(self, *choices: _T) -> _T:
        return self._chance.choice(choices)

    def _draw_cluster_layout(self, *, has_tiers: bool) -> Layout:
        size, kind = (
            self._random_choice(3, 3, 4, 5, 5),
            self._random_choice("plain", "plain", "import", "leaf", "tiers"),
        )
        sizes = {"max_storage": 40_000, "max_memory": 40_000, "max_streams": 1, "max_consumers": 1}
        limits = {name: value for name, value in sizes.items() if self._is_true_with_probability(0.15)}
        tier = self._random_choice("R3", "R1,R3", "R1,R2,R3") if kind == "tiers" and has_tiers else ""
        api = Import(kind="service", account=OWNER, subject=f"{API}>", to=f"{actions.IMPORTED_API}>")
        return Layout(
            servers={f"n{number + 1}": tags for number, tags in enumerate(_TAGS[:size])},
            setup=Setup(
                accounts=(
                    Account(
                        name=OWNER,
                        limits=Limits(**limits, max_bytes_required=self._is_true_with_probability(0.03)),
                        tier=tier,
                    ),
                    Account(name=IMPORTER, limits=None, imports=(api,) if kind == "import" else ()),
                )
            ),
            domain="hub" if kind == "leaf" or self._is_true_with_probability(0.2) else "",
            unique_tag="az:" if self._is_true_with_probability(0.15) else "",
            has_leaf=kind == "leaf",
        )

    def draw_action(self, state: Overview) -> Action:
        """Return an action that suits the state of the cluster. A few actions are invalid on purpose."""
        self._state = state
        kinds, weights = zip(*self._kinds, strict=True)
        for _ in range(_ATTEMPTS):
            self._name = self._random_choice(
                *state.streams, *state.streams, *_STREAMS[: 1 + self._is_true_with_probability(0.3)]
            )
            kind = self._chance.choices(kinds, weights)[0] if state.streams else ActionGenerator.create_stream
            if self._loses_quorum and state.streams and state.meta_leader and self._is_true_with_probability(0.3):
                kind = ActionGenerator.stop_server
            elif not state.meta_leader and self._is_true_with_probability(0.5):
                kind = ActionGenerator.start_server
            choices = [each for each in kind(self) if state.target_server_of_action(each) is not None]
            if choices:
                return self._draw_entry_server_and_path(self._random_choice(*choices))
        return self._make_api_request_action("STREAM.NAMES")

    def draw_faulty_requests(self, state: Overview, *, has_api_levels: bool = True) -> list[Action]:
        """Return the faulty requests, or an empty list if they were already sent in a similar cluster state."""
        if not (self._sends_faults and state.streams):
            return []
        name = self._random_choice(*state.streams)
        stream, entry = state.streams[name], self._chance.randrange(_SERVERS_MAX)
        is_offline = not set(stream.holders) & set(state.running_servers)
        situation = not state.meta_leader, not stream.leader, is_offline, not stream.consumers
        if situation in self._situations:
            return []
        self._situations.add(situation)
        requests = faulty_requests(
            name, self._random_choice(*stream.consumers or _CONSUMERS), has_api_levels=has_api_levels
        )
        return [replace(each, entry=entry) for each in requests]

    def _draw_entry_server_and_path(self, action: Action) -> Action:
        """Choose the server to which the client is connected, and the way that its request takes."""
        layout, ways = self.layout, [Via.OWNER]
        if layout.domain:
            ways.append(Via.DOMAIN)
        if layout.has_leaf:
            ways.append(Via.LEAF)
        if layout.setup.accounts[-1].imports and action.do is Verb.REQUEST:
            ways.append(Via.IMPORT)
        is_free = action.do in (Verb.REQUEST, Verb.PUBLISH, Verb.FETCH) and action.via is Via.OWNER
        via = self._random_choice(*ways) if is_free else action.via
        if action.json is not None and self._is_odd and self._is_true_with_probability(0.1) and not action.headers:
            bodies = [{}, {"peer": "unknown"}, {"placement": {"preferred": "x"}}]
            if action.name == "ACCOUNT.STREAM.MOVE":
                bodies = []  # If the request names no server, the cluster may move any replica.
            action = replace(action, json=self._random_choice(7, *bodies))
        return replace(action, via=via, entry=self._chance.randrange(_SERVERS_MAX))

    def _make_api_request_action(
        self, endpoint: str, body: Json = None, server: str = "", via: Via = Via.OWNER
    ) -> Action:
        return Action(do=Verb.REQUEST, subject=API + endpoint, json=body, server=server, via=via)

    @property
    def _current_stream(self) -> StreamFacts | None:
        return self._state.streams.get(self._name)

    def _draw_server_role(self) -> str:
        of_stream = [role + self._name for role in (actions.LEADER, actions.FOLLOWER)]
        others = [actions.META_LEADER, actions.META_FOLLOWER, actions.OUTSIDER + self._name]
        if self._state.down:
            others += [actions.ABSENTEE, actions.ABSENTEE]
        return self._random_choice(*of_stream, *of_stream, *others)

    def _draw_replica_count(self) -> int:
        return self._random_choice(3, 3, 4) if self._is_in_memory else self._random_choice(1, 1, 2, 2, 3, 3, 3, 3, 4, 5)

    def _draw_placement(self) -> _Object:
        return {"placement": {"tags": self._random_choice(["a"], ["b"], ["a"], ["b"], ["a", "b"], ["!a"], ["c"])}}

    # -- streams --------------------------------------------------------------------------------------------------

    def create_stream(self) -> Iterator[Action]:
        """Create a stream, or repeat the creation of an existing one."""
        config: _Object = {"name": self._name, "subjects": [self._name], "num_replicas": self._draw_replica_count()}
        config |= {"storage": "memory"} if self._is_in_memory else {}
        config |= self._draw_placement() if self._is_true_with_probability(0.3) else {}
        config |= (
            {"retention": self._random_choice("interest", "workqueue")} if self._is_true_with_probability(0.3) else {}
        )
        config |= {"max_bytes": self._random_choice(5_000, 15_000)} if self._is_true_with_probability(0.25) else {}
        config |= _FOR_HEADERS if self._has_headers else {}
        if (
            self._name != _STREAMS[0] and not self._has_outages and self._is_true_with_probability(0.5)
        ):  # A copy resumes only slowly.
            origin = {"name": _STREAMS[0]}
            config = {"name": self._name, "num_replicas": config["num_replicas"]}
            config |= self._random_choice({"mirror": origin}, {"sources": [origin]})
        if self._current_stream is not None and self._is_true_with_probability(0.5):
            config = _stream_config_to_json(self._current_stream)
        # nats-server may place the stream on a server that it still considers online.
        if not self._state.killed and (self._current_stream is None or self._is_true_with_probability(0.3)):
            yield self._make_api_request_action(f"STREAM.CREATE.{self._name}", config)

    def update_stream(self) -> Iterator[Action]:
        """Scale a stream, move it, or change a limit."""
        if self._current_stream is None:
            return
        scale, move = {"num_replicas": self._draw_replica_count()}, self._draw_placement()
        changes: list[_Object] = [
            {"max_msgs": self._random_choice(2, 5, -1)},
            {"max_bytes": self._random_choice(5_000, 15_000)},
        ]
        if self._current_stream.config.retention is not Retention.WORK_QUEUE and not self._has_outages:
            changes.append({"retention": self._random_choice("limits", "interest")})
        if not self._state.killed:
            changes += [{**scale}, {**scale}, move, move, scale | move, {"placement": None}]
        for change in changes:
            yield self._make_api_request_action(
                f"STREAM.UPDATE.{self._name}", _stream_config_to_json(self._current_stream) | change
            )

    def delete_stream(self) -> Iterator[Action]:
        """Delete a stream, or all streams of the account."""
        yield from [self._make_api_request_action(f"STREAM.DELETE.{self._name}")] * 3
        yield self._make_api_request_action(f"ACCOUNT.PURGE.{ACCOUNT}", via=Via.SYSTEM)

    def generate_publish_actions(self) -> Iterator[Action]:
        """Publish a few messages."""
        yield Action(do=Verb.PUBLISH, subject=self._name, count=self._random_choice(1, 3, 6))
        if self._has_headers and self._current_stream is not None:
            seq = str(self._current_stream.last_seq + self._random_choice(0, 0, 1))
            headers = {"Nats-Msg-Id": self._random_choice("1", "2"), "Nats-Rollup": "sub", "Nats-TTL": "1h"}
            headers |= {"Nats-Expected-Last-Sequence": seq, "Nats-Expected-Last-Subject-Sequence": seq}
            name = self._random_choice(*headers)
            yield from [Action(do=Verb.PUBLISH, subject=self._name, headers={name: headers[name]})] * 2
            yield Action(do=Verb.PUBLISH, subject=self._name, count=3, headers={"Nats-Batch-Id": f"b{seq}"})

    def restore_stream(self) -> Iterator[Action]:
        """Back up a stream, delete it and restore it."""
        if self._current_stream is not None and not self._state.down and not self._is_in_memory:
            yield Action(do=Verb.RESTORE, subject=self._name)

    def get_or_remove_messages(self) -> Iterator[Action]:
        """Get, delete or purge messages."""
        seq = self._chance.randint(1, 1 + (self._current_stream.last_seq if self._current_stream else 0))
        yield self._make_api_request_action(f"STREAM.MSG.GET.{self._name}", {"seq": seq})
        yield self._make_api_request_action(
            f"STREAM.MSG.DELETE.{self._name}", {"seq": seq, "no_erase": self._is_true_with_probability(0.5)}
        )
        yield self._make_api_request_action(
            f"STREAM.PURGE.{self._name}", self._random_choice(None, {"keep": 1}, {"seq": seq})
        )

    def list_streams_or_consumers(self) -> Iterator[Action]:
        """List streams or consumers with a filter or an offset. The views already cover the complete lists."""
        if self._state.down:
            return
        yield self._make_api_request_action(
            "STREAM.LIST", {"subject": self._name, "offset": self._random_choice(-1, 0, 0, 1)}
        )
        yield self._make_api_request_action(f"CONSUMER.LIST.{self._name}", {"offset": self._random_choice(0, 1)})

    # -- consumers ------------------------------------------------------------------------------------------------

    def create_consumer(self) -> Iterator[Action]:
        """Create or update a consumer. In nats-server, one with fewer replicas than its stream survives less."""
        name = self._random_choice(*_CONSUMERS)
        config = {"durable_name": name, "ack_policy": "explicit", "ack_wait": _LONG_TIME}
        config |= {"max_ack_pending": self._random_choice(100, 200)} if self._is_true_with_probability(0.3) else {}
        config |= (
            {"num_replicas": self._random_choice(1, 2, 3)}
            if not self._has_outages and self._is_true_with_probability(0.4)
            else {}
        )
        config |= {"filter_subject": self._name} if self._is_true_with_probability(0.15) else {}
        yield self._make_api_request_action(
            f"CONSUMER.CREATE.{self._name}.{name}", {"stream_name": self._name, "config": config}
        )

    def exercise_consumer(self) -> Iterator[Action]:
        """Fetch from a consumer, or pause, reset or delete it."""
        for name in self._current_stream.consumers if self._current_stream else ():
            path = f"{self._name}.{name}"
            yield from [
                Action(do=Verb.FETCH, subject=f"{API}CONSUMER.MSG.NEXT.{path}", count=self._random_choice(1, 2))
            ] * 4
            yield self._make_api_request_action(
                f"CONSUMER.PAUSE.{path}", self._random_choice(None, {"pause_until": "2099-01-01T00:00:00Z"})
            )
            yield self._make_api_request_action(f"CONSUMER.{self._random_choice('DELETE', 'RESET')}.{path}")

    # -- leaders and peers ----------------------------------------------------------------------------------------

    def step_down(self) -> Iterator[Action]:
        """Ask the leader of a stream, of a consumer or of the meta group to step down."""
        role = self._draw_server_role() if self._is_true_with_probability(0.4) else ""
        placements: list[_Object] = [{"tags": [self._random_choice("a", "b", "c")]}, {"cluster": CLUSTER}]
        body: Json = {"placement": {"preferred": SERVER}} if role else None
        body = (
            {"placement": self._random_choice(*placements)}
            if not role and self._is_true_with_probability(0.3)
            else body
        )
        yield from [self._make_api_request_action(f"STREAM.LEADER.STEPDOWN.{self._name}", body, role)] * 2
        yield self._make_api_request_action("META.LEADER.STEPDOWN", body, role, Via.SYSTEM)
        for name in self._current_stream.consumers if self._current_stream else ():
            wish: Json = {"placement": {"cluster": CLUSTER}} if self._is_true_with_probability(0.3) else None
            yield self._make_api_request_action(f"CONSUMER.LEADER.STEPDOWN.{self._name}.{name}", wish)

    def remove_peer(self) -> Iterator[Action]:
        """Take one replica of a stream off its server."""
        for verb in ("REMOVE", "EVACUATE") if self._cannot_move_to_dead_server() else ():
            yield self._make_api_request_action(
                f"STREAM.PEER.{verb}.{self._name}", {"peer": SERVER}, self._draw_server_role()
            )

    def remove_consumer_peer(self) -> Iterator[Action]:
        """Ask to take a consumer off one of its stream's servers, or off another server."""
        for name in (
            self._current_stream.consumers
            if self._current_stream and not self._current_stream.has_small_consumer
            else ()
        ):
            yield self._make_api_request_action(
                f"CONSUMER.PEER.EVACUATE.{self._name}.{name}", {"peer": SERVER}, self._draw_server_role()
            )

    def move_stream(self) -> Iterator[Action]:
        """Move one replica of a stream, or cancel a move."""
        role, path = self._draw_server_role(), f"{ACCOUNT}.{self._name}"
        if self._cannot_move_to_dead_server():
            body: _Object = {
                "server": SERVER,
                **({"tags": [self._random_choice("a", "b")]} if self._is_true_with_probability(0.25) else {}),
            }
            yield from [self._make_api_request_action(f"ACCOUNT.STREAM.MOVE.{path}", body, role, Via.SYSTEM)] * 4
        is_moving = self._current_stream is not None and self._current_stream.is_moving
        weight = 5 if is_moving else 1
        yield from [self._make_api_request_action(f"ACCOUNT.STREAM.CANCEL_MOVE.{path}", via=Via.SYSTEM)] * weight
        yield from [self._make_api_request_action(f"STREAM.CANCEL_MOVE.{self._name}")] * weight

    def _cannot_move_to_dead_server(self) -> bool:
        """Return whether nats-server cannot choose a dead server as the stream's new home."""
        return self._current_stream is None or self._state.killed <= set(self._current_stream.holders)

    # -- servers --------------------------------------------------------------------------------------------------

    def remove_server(self) -> Iterator[Action]:
        """Evacuate a server, or remove it from the cluster."""
        role, state = self._draw_server_role(), self._state
        body = self._random_choice({"peer": SERVER}, {"peer_id": SERVER_ID})
        if not state.killed - set(state.servers_with_role(role)[:1]):
            yield self._make_api_request_action("SERVER.EVACUATE", body, role, Via.SYSTEM)
            if len(state.members) > _SAFE_REPLICAS:
                yield self._make_api_request_action("SERVER.REMOVE", body, role, Via.SYSTEM)

    def stop_server(self) -> Iterator[Action]:
        """Stop or kill a server, or put it into lame duck mode."""
        if not self._state.down or (not self._is_in_memory and self._is_true_with_probability(0.4)):
            yield Action(
                do=self._random_choice(Verb.STOP, Verb.STOP, Verb.KILL, Verb.LAME_DUCK), server=self._draw_server_role()
            )

    def restart_or_pause_server(self) -> Iterator[Action]:
        """Restart or pause a server."""
        if not (self._is_in_memory and self._state.down):
            yield Action(
                do=self._random_choice(Verb.RESTART, Verb.RESTART, Verb.PAUSE), server=self._draw_server_role()
            )

    def start_server(self) -> Iterator[Action]:
        """Start a server again. It has lost its disk only if the others have a quorum for everything that it held."""
        state = self._state
        yield from [Action(do=Verb.START, server=actions.ABSENTEE)] * 2
        held = [each for each in state.streams.values() if set(each.holders) & set(state.down)]
        if len(state.down) == 1 and all(len(each.peers) >= _SAFE_REPLICAS and not each.is_moving for each in held):
            yield Action(do=Verb.START_EMPTY, server=actions.ABSENTEE)

    def change_server_tags(self) -> Iterator[Action]:
        """Change the tags of a server."""
        yield Action(
            do=Verb.RELOAD,
            server=self._draw_server_role(),
            tags=self._random_choice(*_TAGS, ("c", "az:4"), ("a", "!jetstream")),
        )

    def add_server(self) -> Iterator[Action]:
        """Start a new server."""
        if len(self._state.members) < _SERVERS_MAX and self._state.meta_leader:
            yield Action(do=Verb.ADD, tags=self._random_choice(*_TAGS, ("c", "az:4")))


def _stream_config_to_json(stream: StreamFacts) -> _Object:
    config = stream.config
    retentions = {Retention.LIMITS: "limits", Retention.INTEREST: "interest", Retention.WORK_QUEUE: "workqueue"}
    fields: _Object = {
        "storage": "memory" if config.storage is StorageKind.MEMORY else "file",
        "retention": retentions[config.retention],
        "placement": config.placement and {"tags": config.placement.tags},
        "max_msgs": max(config.max_msgs, 0),
        "max_bytes": max(config.max_bytes, 0),
    }
    given = {name: value for name, value in fields.items() if value and value not in ("file", "limits")}
    given |= _FOR_HEADERS if config.allow_atomic else {}
    if config.mirror is not None or config.sources:
        given |= {"mirror": {"name": _STREAMS[0]}} if config.mirror else {"sources": [{"name": _STREAMS[0]}]}
    else:
        given["subjects"] = [config.name]
    return {"name": config.name, "num_replicas": config.num_replicas, **given}


KINDS: Final[tuple[tuple[Callable[[ActionGenerator], Iterator[Action]], float, float], ...]] = (
    (ActionGenerator.create_stream, 3, 1),
    (ActionGenerator.generate_publish_actions, 5, 1),
    (ActionGenerator.start_server, 8, 1),
    (ActionGenerator.create_consumer, 3, 0.8),
    (ActionGenerator.exercise_consumer, 4, 0.8),
    (ActionGenerator.get_or_remove_messages, 2, 0.6),
    (ActionGenerator.update_stream, 6, 0.7),
    (ActionGenerator.delete_stream, 1, 0.5),
    (ActionGenerator.restore_stream, 1.5, 0.3),
    (ActionGenerator.list_streams_or_consumers, 1, 0.3),
    (ActionGenerator.step_down, 3, 0.6),
    (ActionGenerator.remove_consumer_peer, 2, 0.3),
    (ActionGenerator.remove_peer, 3, 0.5),
    (ActionGenerator.move_stream, 3, 0.5),
    (ActionGenerator.remove_server, 2, 0.5),
    (ActionGenerator.stop_server, 4, 0.6),
    (ActionGenerator.restart_or_pause_server, 2, 0.4),
    (ActionGenerator.change_server_tags, 1, 0.3),
    (ActionGenerator.add_server, 1, 0.4),
)
"""Each kind of action, its weight, and the probability that a trace enables it."""
_OUTAGES: Final = (ActionGenerator.stop_server, ActionGenerator.restart_or_pause_server, ActionGenerator.remove_server)
