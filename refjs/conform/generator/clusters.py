"""Builds a random trace for a cluster: an ordinary trace, with operator actions and server faults between its steps.

Replication must not change any reply, so the rehearsal stays on a standalone server. A replica's state shows only while
it leads. Each change is therefore followed by a change of leaders, and by requests that reveal the state.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Final, final

from msgspec import convert

from refjs.conform.generator import consumers, generate, publishes, streams, values
from refjs.conform.generator.draft import Draft, Option
from refjs.conform.generator.generate import ANY_SERVER, Generated, Operation
from refjs.conform.traces.replication import BRINGS_BACK, TAKES_DOWN, Fault, add_replicas
from refjs.conform.traces.trace import SERVERS, Ack, Disrupt, FormCluster, Operate, Request
from refjs.core.api_json.consumer_requests import CONSUMER_CONFIG
from refjs.core.api_json.stream_config_request import STREAM_CONFIG
from refjs.core.types.profile import DEFAULT, Profile

_LENGTHS: Final = (8, 12, 16, 22)
_CHANGES: Final = 0.12
"""The probability that an operator acts before an operation."""
_MESSAGES_READ: Final = 3
_FIXED: Final[Mapping[str, bool]] = {
    **ANY_SERVER,
    Option.JETSTREAM: True,
    Option.CORE: False,
    Option.CLIENTS: False,
    Option.LONG: False,
    Option.TIME: False,  # Elections take seconds, so short timers would fire at a different step in every play.
    "ephemeral": False,  # Such a consumer has one replica, and is lost with its server.
    f"{CONSUMER_CONFIG.go_type} num_replicas": False,
    **{f"{STREAM_CONFIG.go_type} {name}": False for name in ("num_replicas", "placement", "persist_mode")},
}
_REPLICATED_STATE: Final = (
    Operation(consumers.redeliver, Option.CONSUMERS, 5),
    Operation(publishes.publish_with_id, Option.HEADERS, 3),
)
"""Operations that build state which only the next leader's copy can reveal as lost."""


def draw_faults(chance: Random) -> list[Fault]:
    """Return a sequence of server faults. There are few different ones, so that many traces can share a cluster."""

    def draw_outage(server: str) -> list[Fault]:
        return [(chance.choice(("kill", *TAKES_DOWN)), server), (chance.choice(BRINGS_BACK), server)]

    further: list[Fault] = chance.choice(([], [], [], [("lead", "n2")], [("pause", "n2")], draw_outage("n2")))
    return [*draw_outage("n3"), *further]


def generate_cluster_trace(
    seed: int,
    number: int,
    faults: Sequence[Fault],
    fixed: Mapping[str, bool] = {},
    profile: Profile = DEFAULT,
    theme: frozenset[str] = frozenset(),
) -> Generated:
    """Return the random trace with this seed and number that has the given server faults."""
    has_consumers = Random(f"{seed}/{number}/consumers").random() < 0.75  # noqa: S311, PLR2004 - the odds
    has_consumers |= "consumers" in theme
    # A wrong value stalls a replicated stream of nats-server, for which all traces at the same fault would wait.
    barred = {"Nats-Expected-Last-Msg-Id": False} if faults else {}
    draft = Draft(seed, number, profile, {Option.CONSUMERS: has_consumers, **fixed, **_FIXED, **barred}, theme)
    draft.is_clustered = True
    draft.add(FormCluster(at=draft.now))
    operations = [each for each in generate.list_enabled_operations(draft) if each.perform is not streams.ask_cluster]
    operations += [each for each in _REPLICATED_STATE if draft.has_feature(each.option)]
    generate.add_setup_steps(draft)
    operator, count = _Operator(draft, may_scale=not faults), draft.pick(*_LENGTHS)
    positions = dict(zip(sorted(draft.chance.sample(range(2, count), len(faults))), faults, strict=True))
    for position in range(count):
        if position in positions:
            operator.disrupt(*positions[position])
        elif position > 1 and draft.happens(_CHANGES):
            operator.change_stream()
        generate.add_random_operation(draft, operations)
        operator.note_waiting_pulls()
    operator.inspect_replicas()
    generated = generate.finish_trace(draft)
    return generated._replace(trace=add_replicas(generated.trace))


@final
class _Operator:
    """Adds the steps that operate the cluster to a draft."""

    def __init__(self, draft: Draft, *, may_scale: bool) -> None:
        self._draft = draft
        self._may_scale = may_scale
        """A move can take ten seconds, for which all traces that share a server fault would have to wait."""
        self._small = ""
        """The stream that has been scaled down."""
        self._noted = 0
        self._waiting: list[str] = []

    def note_waiting_pulls(self) -> None:
        """Remember the pull requests since the last call, if a request is waiting."""
        steps, self._noted = self._draft.steps[self._noted :], len(self._draft.steps)
        hosts = [each for stream in self._draft.existing_streams().values() for each in stream.consumers.values()]
        if not any(each.service.waiting_request_count() for each in hosts):
            self._waiting.clear()
            return
        self._waiting += [step.lane for step in steps if isinstance(step, Ack) and step.text.startswith("+NXT")]
        self._waiting += [step.lane for step in steps if isinstance(step, Request) and ".MSG.NEXT." in step.subject]

    def _end_leader_state(self) -> None:
        """Give up waiting pull requests and open batches. A correct cluster may lose them with their leader."""
        draft = self._draft
        self.note_waiting_pulls()
        while self._waiting:
            draft.unsubscribe(self._waiting.pop())
        for kind, notes in draft.notes.items():
            if " batch " in kind:
                notes.clear()

    def _operate(self, action: str, stream: str, **fields: object) -> None:
        self._end_leader_state()
        step = {"at": self._draft.now, "lane": self._draft.lane("operate"), "action": action, "stream": stream}
        self._draft.add(convert(step | fields, Operate))

    def _hand_over(self, server: str, probability: float = 1) -> None:
        """Make ``server`` the leader of each stream and consumer with the given probability."""
        draft = self._draft
        for name in list(draft.existing_streams()):
            draft.stream_name = name
            for consumer in ("", *consumers.find_existing_consumers(draft)):
                if draft.happens(probability):
                    self._operate("lead", name, consumer=consumer, server=server)

    def _reveal_state(self) -> None:
        """Request the state, and provoke replies that depend on what no info shows, such as the message IDs."""
        draft = self._draft
        generate.request_all_state(draft)
        for name in list(draft.existing_streams()):
            draft.stream_name = name
            earlier = values.list_stored_seqs(draft)[:-1]
            for seq in draft.chance.sample(earlier, min(len(earlier), draft.pick(0, 1, _MESSAGES_READ))):
                draft.ask(f"STREAM.MSG.GET.{name}", {"seq": seq}, "get")
            if draft.notes_of_kind(f"message IDs {name}"):
                publishes.publish_with_id(draft, repeats=True)
            elif draft.happens(0.4):
                publishes.publish(draft)
            streams.wait_for_source_catch_up(draft)
            if consumers.has_consumers(draft):
                draft.pick(consumers.redeliver, consumers.redeliver, consumers.pull)(draft)
                streams.wait_for_source_catch_up(draft)

    def _scale_up(self) -> None:
        if self._small:
            self._operate("scale", self._small)
            self._small = ""

    def change_stream(self) -> None:
        """Change the leaders or the servers of a stream."""
        draft = self._draft
        unsealed = [name for name, host in draft.existing_streams().items() if not host.replica.stream.config.sealed]
        if self._small or not self._may_scale or not unsealed or draft.happens(0.5):
            self._scale_up()
            self._hand_over(draft.pick(*(each for each in SERVERS if each != draft.down)), draft.pick(0.6, 1))
        else:
            self._small, replicas = draft.pick(*unsealed), draft.pick(1, 2)
            self._operate("scale", self._small, replicas=replicas)
            # nats-server replaces the only peer of a stream with an empty one.
            if action := draft.pick("", "move", "remove peer" if replicas > 1 else "move"):
                self._operate(
                    action, self._small, server=draft.pick("leader", "follower") if replicas > 1 else "leader"
                )
        self._reveal_state()

    def disrupt(self, fault: str, server: str) -> None:
        """Disrupt a server that leads or that follows. A server that has come back takes the lead."""
        draft = self._draft
        if fault in (*TAKES_DOWN, "pause"):
            self._hand_over(draft.pick(server, SERVERS[0]))
        self._end_leader_state()
        draft.add(convert({"at": draft.now, "lane": draft.lane("disrupt"), "fault": fault, "server": server}, Disrupt))
        draft.down = server if fault in TAKES_DOWN else ""
        if fault in BRINGS_BACK:
            self._hand_over(server)
        self._reveal_state()

    def inspect_replicas(self) -> None:
        """Let two servers lead in turn. A server that has led before must also resume its work."""
        self._scale_up()
        first, second = self._draft.chance.sample(SERVERS, 2)
        self._hand_over(first)
        self._reveal_state()
        self._hand_over(second)
        self._reveal_state()
