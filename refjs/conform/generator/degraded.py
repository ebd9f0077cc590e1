"""Draws the traces for a degraded cluster (``clusters.rounds``): random requests in a state such as "n3 is down".

A standalone server cannot say what such a cluster should answer, so these traces need a control. A tag names the
servers that have it, which gives a stream the same servers on the candidate and on the control.
"""

from collections.abc import Sequence
from itertools import combinations
from random import Random
from typing import Final, NamedTuple, final

from refjs.conform.clusters.actions import ACCOUNT, Action, Layout, Verb, Via
from refjs.conform.clusters.operator import API
from refjs.conform.clusters.views import ADVISORIES, HEALTHZ, INFO_MESSAGE, JSZ
from refjs.conform.language.matching import Json

_LATER: Final = "2099-01-01T00:00:00Z"
_HOUR: Final = 3600 * 10**9
_PLACES: Final = [f"at{''.join(each)}" for size in (1, 2, 3) for each in combinations("123", size)]
_ANYWHERE: Final = "any"


class State(NamedTuple):
    """The server actions that degrade a cluster, and the servers whose INFO and monitoring pages are then compared."""

    name: str
    actions: Sequence[Action]
    watched: Sequence[str] = ("n1",)
    size: int = 3
    is_young: bool = False
    """Whether the actions follow the first election at once, so that no stream exists before them."""

    @property
    def layout(self) -> Layout:
        """The servers at the start."""
        numbers = [str(each + 1) for each in range(self.size)]
        servers = {f"n{each}": (_ANYWHERE, *[tag for tag in _PLACES if each in tag]) for each in numbers}
        return Layout(servers=servers, lame_duck_seconds=100)


def _do(verb: Verb, server: str = "n3") -> Action:
    return Action(do=verb, server=server)


def _wait(seconds: int) -> Action:
    return Action(do=Verb.WAIT, count=seconds)


STATES: Final = (
    State("young", [_do(Verb.STOP), _wait(0)], watched=(), is_young=True),
    State("stopped", [_do(Verb.STOP), _wait(12)]),
    State("lame duck", [_do(Verb.DRAIN), _wait(3)]),
    State("removed", [_do(Verb.REMOVE), _wait(12)], watched=("n1", "n3")),
    State("restarted", [_do(Verb.RESTART), _wait(12)], watched=("n1", "n3")),
    State("no quorum", [_do(Verb.STOP), _do(Verb.STOP, "n2"), _wait(20)]),
    State("killed", [_do(Verb.KILL), _wait(20)]),
    State(
        "replaced",
        [
            *(_do(Verb.REMOVE), _wait(5), _do(Verb.STOP), _do(Verb.KILL, "n2"), _wait(0)),
            *(Action(do=Verb.ADD, server="n5", tags=(_ANYWHERE, *_PLACES)), _wait(20)),
        ],
        watched=("n5",),
        size=4,
    ),
)


def draw_degraded_trace(chance: Random, state: State, stream: str) -> list[Action]:
    """Return the actions for one stream: its set-up, the state's actions, random requests, and a look at the result."""
    builder, kind = _Builder(chance, stream), chance.choices(("look", "operate", "old", "new"), (3, 1, 30, 6))[0]
    if kind != "new" and not state.is_young:
        builder.create()
    builder.actions += state.actions
    builder.entry = chance.choice((0, 2)) if "n3" in state.watched else 0
    if kind == "look" and state.watched:
        view = chance.choice((HEALTHZ, JSZ, INFO_MESSAGE))
        builder.actions.append(Action(do=Verb.LOOK, subject=view, server=chance.choice(state.watched)))
    elif kind == "operate":
        builder.ask_about_cluster()
    else:
        if not builder.config:
            builder.create()
        requests = builder.ask_about_messages, builder.ask_about_consumer, builder.ask_about_stream, builder.reconfigure
        for ask in chance.choices(requests, (1, 1, 1, 2), k=chance.randint(1, 3)):
            ask()
        builder.ask(f"STREAM.INFO.{stream}")
        builder.ask(f"CONSUMER.INFO.{stream}.C")
        builder.actions.append(Action(do=Verb.LOOK, subject=ADVISORIES, server=stream))
    return [_wait(0 if state.is_young else 3), *builder.actions]


@final
class _Builder:
    def __init__(self, chance: Random, stream: str) -> None:
        self._chance, self._name = chance, stream
        self.actions: list[Action] = []
        self.config: dict[str, Json] = {}
        self.entry = 0
        self._first_servers = ""

    def ask(self, endpoint: str, body: Json = None, via: Via = Via.OWNER, verb: Verb = Verb.REQUEST) -> None:
        self.actions.append(Action(do=verb, subject=API + endpoint, json=body, via=via, entry=self.entry))

    def _draw_server(self) -> str:
        """Prefer the servers on which the stream was created, because most requests reject any other."""
        return f"n{self._chance.choice('123' + 3 * self._first_servers)}"

    def _publish(self, message_id: str) -> None:
        headers = {"Nats-Msg-Id": message_id}
        self.actions.append(Action(do=Verb.PUBLISH, subject=self._name, headers=headers, entry=self.entry))

    def _put_consumer(self, name: str, **settings: Json) -> None:
        config = {"durable_name": name, "ack_policy": "explicit", "ack_wait": _HOUR, **settings}
        self.ask(f"CONSUMER.CREATE.{self._name}.{name}", {"stream_name": self._name, "config": config})

    def create(self) -> None:
        choice = self._chance.choice
        place = choice([*_PLACES, "at12", "at12", "at123", "at123"])  # Most states affect n3: a member, or the spare.
        self._first_servers = place.removeprefix("at")
        self.config = {"name": self._name, "storage": choice(("file", "memory")), "allow_direct": True}
        self.config |= {"num_replicas": len(self._first_servers), "placement": {"tags": [place]}}
        self.ask(f"STREAM.CREATE.{self._name}", self.config)
        self._put_consumer("C", **choice(({}, {}, {}, {"pause_until": _LATER})))
        self._publish("1")
        self._publish("2")
        if choice((True, False)):  # The stream stays where it is, and may then move to any server.
            self.update(placement=None)

    def update(self, **changes: Json) -> None:
        self.config = {name: each for name, each in (self.config | changes).items() if each is not None}
        self.ask(f"STREAM.UPDATE.{self._name}", self.config)

    def ask_about_messages(self) -> None:
        name, kind = self._name, self._chance.randrange(4)
        if kind == 0:
            self._publish(self._chance.choice("23"))
        elif kind == 1:
            self.ask(f"CONSUMER.MSG.NEXT.{name}.C", {"batch": 1, "expires": 10**9}, verb=Verb.FETCH)
        else:
            endpoint = self._chance.choice(("STREAM.MSG.GET", "DIRECT.GET", "STREAM.MSG.DELETE", "STREAM.PURGE"))
            self.ask(f"{endpoint}.{name}", {"seq": 2})

    def ask_about_consumer(self) -> None:
        path, peer = f"{self._name}.C", {"peer": self._draw_server()}
        requests: list[tuple[str, Json]] = [
            *((f"CONSUMER.{each}.{path}", None) for each in ("DELETE", "RESET", "LEADER.STEPDOWN")),
            *((f"CONSUMER.{each}.{self._name}", None) for each in ("NAMES", "LIST")),
            *((f"CONSUMER.PEER.{each}.{path}", peer) for each in ("REMOVE", "EVACUATE")),
            (f"CONSUMER.PAUSE.{path}", {"pause_until": _LATER}),
            (f"CONSUMER.UNPIN.{path}", {"group": "g"}),
        ]
        if self._chance.randrange(4):
            self.ask(*self._chance.choice(requests))
        else:
            self._put_consumer(self._chance.choice("CD"), description="changed")

    def ask_about_stream(self) -> None:
        name = self._name
        requests: list[tuple[str, Json]] = [
            *((f"STREAM.{each}.{name}", None) for each in ("DELETE", "LEADER.STEPDOWN", "CANCEL_MOVE")),
            *((f"STREAM.{each}", {"subject": name}) for each in ("NAMES", "LIST")),
            (f"STREAM.CREATE.{name}", self.config),
            (f"STREAM.SNAPSHOT.{name}", {"deliver_subject": "nowhere"}),
            (f"STREAM.RESTORE.{name}R", {"config": self.config | {"name": f"{name}R"}, "state": {}}),
            ("INFO", None),
        ]
        self.ask(*self._chance.choice(requests))

    def ask_about_cluster(self) -> None:
        requests: list[tuple[str, Json]] = [
            *((f"SERVER.{each}", {"peer": "n3"}) for each in ("REMOVE", "EVACUATE")),
            ("META.LEADER.STEPDOWN", self._chance.choice((None, {"placement": {"preferred": "n3"}}))),
            ("META.RESCUE", {"quorum_needed": 1}),
            ("ACCOUNT.PURGE.unknown", None),
        ]
        self.ask(*self._chance.choice(requests), Via.SYSTEM)

    def reconfigure(self) -> None:
        """Change the stream's limits or servers, wait for the change, and send a request that could collide."""
        name, choice, server = self._name, self._chance.choice, self._draw_server()
        kind = choice(("limit", "scale", "scale", "place", "peer", "move", "move"))
        if kind in ("peer", "move") and "placement" in self.config and self._chance.randrange(4):
            self.update(placement=None)  # The first placement matches no other server.
        if kind == "peer":
            self.ask(f"STREAM.PEER.{choice(('REMOVE', 'EVACUATE'))}.{name}", {"peer": server})
        elif kind == "move":
            self.ask(f"ACCOUNT.STREAM.MOVE.{ACCOUNT}.{name}", {"server": server}, Via.SYSTEM)
        elif kind == "place":
            self.update(placement={"tags": [_ANYWHERE]})
        else:
            self.update(**({"max_msgs": 9} if kind == "limit" else {"num_replicas": choice((1, 2, 3))}))
        self.actions.append(Action(do=Verb.SETTLE, subject=name))
        follows = choice(("create", "place", "evacuate"))
        if follows == "create":
            self.ask(f"STREAM.CREATE.{name}", self.config)
        elif follows == "place":
            self.update(placement={"tags": [_ANYWHERE]})
            self.actions.append(Action(do=Verb.SETTLE, subject=name))
        else:
            self.ask(f"CONSUMER.PEER.EVACUATE.{name}.C", {"peer": server})
