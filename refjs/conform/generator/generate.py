"""Builds a random trace from a seed and a trace number."""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from refjs.conform.generator import clients, consumers, publishes, servers, streams, values
from refjs.conform.generator.draft import Draft, Option
from refjs.conform.traces.compare import UNORDERED
from refjs.conform.traces.player import Recording
from refjs.conform.traces.trace import Trace
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour

_LENGTHS: Final = (8, 14, 14, 22, 22, 34)
_LONGER: Final = 3
_FAVOURED_ODDS: Final = 0.85
_FAVOURED_WEIGHT: Final = 2.5
"""How an operation of the trace's theme is preferred: its odds, and the factor for its weight."""
_DURATION_MAX: Final = 7_000
_TIMED_DURATION_MAX: Final = 3_000
"""No operation starts after this many ms. An atomic batch would time out, and a timed trace would be slow to play."""


class Operation(NamedTuple):
    """A kind of step. A trace that has ``option`` enables it with the probability ``odds``."""

    perform: Callable[[Draft], None]
    option: Option
    weight: float
    odds: float = 0.5
    setting: str = ""
    """The flag of a stream, or the priority policy, that the operation needs."""
    reads: bool = False
    """Whether the operation leaves the messages and the settings of all streams as they are."""

    @property
    def feature_name(self) -> str:
        """The name with which ``generate_trace`` can enable or disable the operation."""
        return self.perform.__qualname__ + self.option


OPERATIONS: Final = (
    Operation(publishes.publish, Option.JETSTREAM, 14, 1),
    Operation(publishes.publish_burst, Option.JETSTREAM, 2, 0.3),
    Operation(publishes.publish_atomic_batch, Option.HEADERS, 9, 0.17, "allow_atomic"),
    Operation(publishes.publish_fast_batch, Option.JETSTREAM, 7, 0.1, "allow_batched"),
    Operation(publishes.publish_schedule, Option.HEADERS, 4, 0.1, "allow_msg_schedules"),
    Operation(clients.publish_header_block, Option.HEADERS, 2, 0.08),
    Operation(streams.create_stream, Option.JETSTREAM, 1),
    Operation(streams.update_stream, Option.JETSTREAM, 3),
    Operation(streams.delete_stream, Option.JETSTREAM, 0.7, 0.2),
    Operation(streams.purge_stream, Option.JETSTREAM, 3),
    Operation(streams.delete_message, Option.JETSTREAM, 4),
    Operation(streams.get_stream_info, Option.JETSTREAM, 2, reads=True),
    Operation(streams.get_message, Option.JETSTREAM, 3, 0.4, reads=True),
    Operation(streams.get_directly, Option.JETSTREAM, 5, 0.25, "allow_direct", reads=True),
    Operation(streams.list_streams, Option.JETSTREAM, 1, 0.1, reads=True),
    Operation(streams.get_account_info, Option.JETSTREAM, 1, 0.1, reads=True),
    Operation(streams.get_account_info, Option.ACCOUNTS, 2, 0.8, reads=True),
    Operation(streams.ask_cluster, Option.BOUNDARIES, 1, 0.1, reads=True),
    Operation(streams.back_up_and_restore, Option.BACKUP, 2, 1),
    Operation(consumers.create_consumer, Option.CONSUMERS, 3, 1),
    Operation(consumers.update_consumer, Option.CONSUMERS, 3),
    Operation(consumers.delete_consumer, Option.CONSUMERS, 1, 0.35),
    Operation(consumers.pull, Option.CONSUMERS, 10, 1),
    Operation(consumers.acknowledge, Option.CONSUMERS, 10, 0.85),
    Operation(consumers.get_consumer_info, Option.CONSUMERS, 4, 0.8, reads=True),
    Operation(consumers.list_consumers, Option.CONSUMERS, 1, 0.15, reads=True),
    Operation(consumers.pause_consumer, Option.CONSUMERS, 2, 0.15),
    Operation(consumers.unpin_client, Option.CONSUMERS, 3, 0.1, "pinned_client"),
    Operation(consumers.reset_consumer, Option.CONSUMERS, 2, 0.2),
    Operation(consumers.answer_flow_control, Option.CONSUMERS, 1, 0.3),
    Operation(consumers.unsubscribe, Option.CONSUMERS, 2, 0.4, reads=True),
    Operation(clients.disconnect, Option.CLIENTS, 2, 0.7, reads=True),
    Operation(clients.subscribe, Option.CORE, 5, 1, reads=True),
    Operation(clients.join_queue_group, Option.CORE, 1.5, reads=True),
    Operation(clients.unsubscribe, Option.CORE, 2, 0.7, reads=True),
    Operation(clients.publish, Option.CORE, 10, 1, reads=True),
    Operation(clients.write_operations, Option.CORE, 2, 0.6, reads=True),
    Operation(servers.pass_time, Option.TIME, 7, 1),
)
_WITHOUT_JETSTREAM: Final = (Option.CORE, Option.CLIENTS)

ANY_SERVER: Final[Mapping[str, bool]] = {Option.RESTARTS: False, Option.ACCOUNTS: False}
"""The options for a server that the trace can neither restart nor configure."""
STREAMS: Final[Mapping[str, bool]] = {**ANY_SERVER, Option.JETSTREAM: True, Option.CONSUMERS: False}
CONSUMERS: Final[Mapping[str, bool]] = {**ANY_SERVER, Option.JETSTREAM: True, Option.CONSUMERS: True}
WITH_RESTARTS: Final[Mapping[str, bool]] = {
    **ANY_SERVER,
    Option.JETSTREAM: True,
    Option.FILE: True,
    Option.RESTARTS: True,
}


class Generated(NamedTuple):
    """A random trace, the options that it enables, and the replies that refjs sent while it was drawn."""

    trace: Trace
    options: frozenset[Option]
    recording: Recording


def generate_trace(
    seed: int,
    number: int,
    fixed: Mapping[str, bool] | None = None,
    profile: ReleaseBehaviour = DEFAULT,
    theme: frozenset[str] = frozenset(),
) -> Generated:
    """Return the random trace with this seed and number, which uses only the features of the release ``profile``.

    ``fixed`` enables or disables options, and chance decides the others. The trace also depends on the behaviour of
    refjs, so another version of refjs may generate other steps.
    """
    draft = Draft(seed, number, profile, fixed or {}, theme)
    operations = list_enabled_operations(draft)
    count = draft.pick(*_LENGTHS) * (_LONGER if draft.has_feature(Option.LONG) else 1)
    kills = [draft.has_feature(Option.KILL), draft.has_feature(Option.SECOND_KILL)]
    if not draft.has_feature(Option.SECOND_RESTART):
        kills.pop()
    restarts = sorted(draft.chance.sample(range(2, count), len(kills))) if draft.has_feature(Option.RESTARTS) else []
    add_setup_steps(draft)
    for position in range(count):
        if position in restarts:
            servers.restart(draft, kill=kills[restarts.index(position)])
            draft.wait(streams.CONNECTED_MS if streams.COPY in draft.existing_streams() else 0)
            request_all_state(draft)
            probe_hidden_state(draft)
        if draft.now < (_TIMED_DURATION_MAX if draft.is_timed or restarts else _DURATION_MAX):
            add_random_operation(draft, operations)
    probe_hidden_state(draft)
    if draft.is_timed:
        servers.pass_time(draft)
    return finish_trace(draft)


def finish_trace(draft: Draft) -> Generated:
    """Request the final state, and return the trace with the replies of refjs."""
    request_all_state(draft)
    trace = draft.trace()
    draft.rehearsal.wait_until(trace.end)
    return Generated(trace, draft.enabled_options(), draft.rehearsal.player.recording)


def random_trace(seed: int, number: int, fixed: Mapping[str, bool] | None = None) -> Trace:
    """Return only the trace that ``generate_trace`` builds."""
    return generate_trace(seed, number, fixed).trace


def list_enabled_operations(draft: Draft) -> list[Operation]:
    """Decide which operations the trace uses."""
    if draft.has_feature(Option.JETSTREAM):
        possible = [each for each in OPERATIONS if draft.has_feature(each.option)]
    else:
        possible = [each for each in OPERATIONS if each.option in _WITHOUT_JETSTREAM]
    possible = [
        each._replace(odds=max(each.odds, _FAVOURED_ODDS), weight=each.weight * _FAVOURED_WEIGHT)
        if each.perform.__name__ in draft.theme
        else each
        for each in possible
    ]
    enabled = [each for each in possible if values.is_field_enabled(draft, each.feature_name, each.setting, each.odds)]
    draft.settings = [each.setting for each in enabled if each.setting]
    return enabled


def add_setup_steps(draft: Draft) -> None:
    """Add the first steps, which usually create a stream with some messages."""
    if draft.has_feature(Option.ACCOUNTS):
        servers.set_up_accounts(draft)
    if not draft.has_feature(Option.JETSTREAM):
        for client in clients.CLIENTS:
            draft.client = client
            clients.connect(draft)
            clients.subscribe(draft)
        return
    if draft.has_feature("republished messages", 0.7):
        draft.subscribe("r%.>", lane=f"{UNORDERED} republished")
    if draft.has_feature(Option.CONSUMERS) and draft.has_feature("advisories", 0.4):
        # The consumers of mirrors and sources have random names.
        draft.subscribe("$JS.EVENT.*.CONSUMER.*.%S.C", lane=f"{UNORDERED} advisories")
    streams.create_stream(draft)
    for _ in range(draft.pick(0, 0, 2, 4, 6)):
        publishes.publish(draft)


def add_random_operation(draft: Draft, operations: list[Operation]) -> None:
    """Choose an account, a client, a stream and an operation that suits the state, and perform the operation."""
    has_jetstream = draft.has_feature(Option.JETSTREAM)
    draft.account = clients.OTHER_ACCOUNT if draft.has_feature(Option.ACCOUNTS) and draft.happens(0.25) else ""
    further = clients.CLIENTS if draft.has_feature(Option.CLIENTS) or not has_jetstream else ()
    draft.client = draft.pick("", *further) if has_jetstream else draft.pick(*further)
    existing = list(draft.existing_streams())
    draft.stream_name = draft.pick(existing[0], *existing) if existing and draft.happens(0.99) else "%S"
    operation = draft.chance.choices(operations, [each.weight for each in operations])[0]
    perform = operation.perform
    lacks_copy = draft.has_feature(Option.COPIES) and streams.COPY not in existing and draft.happens(0.3)
    if has_jetstream and (lacks_copy or ("%S" not in existing and draft.happens(0.9))):
        perform = streams.create_stream
    elif operation.option is Option.CONSUMERS and not consumers.has_consumers(draft) and draft.happens(0.95):
        perform = consumers.create_consumer
    perform(draft)
    if perform is streams.create_stream or not operation.reads:
        streams.wait_for_source_catch_up(draft)


def probe_hidden_state(draft: Draft) -> None:
    """In a trace with a theme, provoke replies that depend on what no info shows, such as message IDs and timers."""
    draft.client = draft.account = ""
    draft.stream_name = "%S"
    if not draft.theme or draft.stream is None:
        return
    for name in consumers.find_existing_consumers(draft):
        consumers.pull_all(draft, name)
    for _ in range(2):
        publishes.repeat_publish(draft)
        streams.wait_for_source_catch_up(draft)
        if draft.is_timed:
            servers.pass_time(draft)


def request_all_state(draft: Draft) -> None:
    """Request the state of every stream and consumer, so that a difference that no reply has shown comes to light."""
    draft.client = ""
    for account in ("", clients.OTHER_ACCOUNT) if draft.has_feature(Option.ACCOUNTS) else ("",):
        draft.account = account
        streams.wait_for_source_catch_up(draft)
        for name in list(draft.existing_streams()):
            draft.stream_name = name
            draft.request_stream_info(name, "info")
            consumers.get_all_consumer_infos(draft)
            for seq in values.list_stored_seqs(draft)[-1:]:
                draft.ask(f"STREAM.MSG.GET.{draft.stream_name}", {"seq": seq}, "get")
