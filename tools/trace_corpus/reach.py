"""Measures what a trace reaches on refjs: pairs of a branch in the core and a feature of the state at that step."""

import sys
from collections.abc import Hashable, Iterator
from itertools import count
from pathlib import Path
from types import CodeType
from typing import Final, Self

import refjs.core
from refjs.conform.environments.replaying import Replay
from refjs.conform.generator.draft import Draft, Option
from refjs.conform.hunting.symptoms import features_of_steps, json_field_paths, short_step_name
from refjs.conform.traces.builder import Case
from refjs.conform.traces.trace import Request, Restart, Step, has_restarts
from refjs.core.consumer.consumer import Consumer
from refjs.core.stream.stream import Stream
from refjs.core.types.release_behaviour import DEFAULT

type Pairs = dict[int, int]
"""For the number of each branch, a bit for each feature with which it was taken."""

_CORE: Final = Path(refjs.core.__file__).parent
_WATCHED: Final = tuple(
    str(_CORE / each) for each in ("api_json", "consumer", "jetstream", "replica", "stream", "subject", "account")
)
_TOOL: Final = sys.monitoring.COVERAGE_ID
_EVENTS: Final = (sys.monitoring.events.BRANCH_LEFT, sys.monitoring.events.BRANCH_RIGHT)
_HISTORY: Final = frozenset(
    {"STREAM.PURGE", "STREAM.MSG.DELETE", "STREAM.UPDATE", "STREAM.DELETE", "STREAM.RESTORE", "restart", "kill"}
    | {"CONSUMER.DELETE", "CONSUMER.RESET", "CONSUMER.PAUSE", "ack -NAK", "ack +TERM"}
)
"""The steps that can leave something behind in a server, which the state of refjs does not show."""
_WORDS: Final = ("_policy", "retention", "discard")
"""The ends of the fields whose values select a behaviour."""
_WITHOUT_EFFECT: Final = ("description", "metadata", "name", "durable_name", "subjects", "storage", "num_replicas")


def make_draft(case: Case, number: int = 0) -> Draft:
    """Return an empty draft on which a case can be replayed with its own timing."""
    off = dict.fromkeys((Option.TIME, Option.ACCOUNTS), False)
    return Draft(0, number, DEFAULT, {**off, Option.RESTARTS: has_restarts(case.trace)})


class Meter:
    """Watches the branches of the core while it is entered. The core must not be compiled."""

    def __init__(self) -> None:
        self._branches: dict[Hashable, int] = {}
        self._features: dict[str, int] = {}
        self._taken: set[tuple[int, int]] = set()
        self._watched: dict[int, CodeType] = {}

    def __enter__(self) -> Self:
        taken, watched = self._taken.add, self._watched

        def note_branch(code: CodeType, source: int, destination: int) -> object:
            if (key := id(code)) not in watched:
                if not code.co_filename.startswith(_WATCHED):
                    return sys.monitoring.DISABLE
                watched[key] = code
            return taken((key, source << 16 | destination))

        sys.monitoring.use_tool_id(_TOOL, "corpus")
        for event in _EVENTS:
            sys.monitoring.register_callback(_TOOL, event, note_branch)
        sys.monitoring.set_events(_TOOL, _EVENTS[0] | _EVENTS[1])
        return self

    def __exit__(self, *_: object) -> None:
        sys.monitoring.free_tool_id(_TOOL)

    def measure_steps(self, case: Case) -> list[tuple[list[int], int]]:
        """Return the branches that each step takes, with the features of the state before it.

        The fields and headers of a request count as branches too, and so does the kind of a named case. Another server
        may treat inputs differently that refjs treats alike.
        """
        draft, history = make_draft(case), set[str]()
        replay, reached = Replay(draft, case.trace), list[tuple[list[int], int]]()
        kind = tuple(case.name.split("/")[:2]) if case.rules else ()
        for position, step in zip(count(1), case.trace.steps, strict=False):
            features = {"any", *history, *_list_state_features(draft, step)}
            mask = sum(1 << self._features.setdefault(each, len(self._features)) for each in features)
            self._taken.clear()
            replay.add_steps_before(position)
            branches = [*self._taken, *features_of_steps([step])]
            reached.append(([self._branches.setdefault(each, len(self._branches)) for each in branches], mask))
            history |= _HISTORY & {short_step_name(step)}
            if isinstance(step, Restart) and step.setup is not None:
                history |= set(step.setup.used_setting_kinds())
        if kind and reached:
            reached.append(([self._branches.setdefault(kind, len(self._branches))], reached[-1][1]))
        return reached

    def measure(self, case: Case) -> Pairs:
        """Return the pairs that a case reaches."""
        by_mask: dict[int, set[int]] = {}
        for branches, mask in self.measure_steps(case):
            by_mask.setdefault(mask, set()).update(branches)
        pairs: Pairs = {}
        for mask, branches_of_mask in by_mask.items():
            for branch in branches_of_mask:
                pairs[branch] = pairs.get(branch, 0) | mask
        return pairs


def _list_state_features(draft: Draft, step: Step) -> Iterator[str]:
    """Yield the settings and the conditions of the stream that ``step`` is about, and of that stream's consumers."""
    streams = draft.rehearsal.get_account_streams(step.account)
    tokens = step.subject.split(".") if isinstance(step, Request) else ()
    name = next((each for each in tokens if each in streams), next(iter(streams), ""))
    if not name:
        return
    if len(streams) > 1:
        yield "several streams"
    yield from _list_stream_features(streams[name].replica.stream)
    for (account, key), config in draft.configs.items():
        stream, _, consumer = key.partition(".")
        if (account, stream) == (step.account, name):
            given = {field: value for field, value in config.items() if value and field not in _WITHOUT_EFFECT}
            paths = (path for path in json_field_paths(given) if "=" not in path or path.split("=")[0].endswith(_WORDS))
            yield from (f"{'consumer' if consumer else 'stream'} {path}" for path in paths)
    if len(streams[name].consumers) > 1:
        yield "several consumers"
    for host in streams[name].consumers.values():
        yield from _list_consumer_features(host.consumer)
        if host.service.waiting_request_count():
            yield "waiting pull"


def _list_stream_features(stream: Stream) -> list[str]:
    state, config = stream.state(), stream.config
    features = {
        "emptied": not state.messages and state.last_seq,
        "one message": state.messages == 1,
        "many messages": state.messages > 20,  # noqa: PLR2004
        "lost its first": state.messages and state.first_seq > 1,
        "has gaps": state.messages and state.last_seq - state.first_seq >= state.messages,
        "lost its last": state.messages and stream.store.get(state.last_seq) is None,
        "repeats subjects": state.messages > state.num_subjects,
        "is full": 0 < config.max_msgs <= state.messages or 0 < config.max_bytes < state.bytes + 50,
        "has an ID": stream.last_msg_id,
    }
    return [name for name, applies in features.items() if applies]


def _list_consumer_features(consumer: Consumer) -> list[str]:
    pending = len(consumer.pending)
    features = {
        f"acks: {consumer.config.ack_policy.name}": True,
        "backlog": consumer.num_pending,
        "pending": pending,
        "several pending": pending > 1,
        "ack limit reached": 0 < consumer.config.max_ack_pending <= pending,
        "acked": consumer.ack_floor.consumer_seq,
        "acked out of order": consumer.delivered.consumer_seq - consumer.ack_floor.consumer_seq > pending > 0,
        "redelivered": consumer.deliveries,
        "exhausted": consumer.exhausted,
    }
    return [name for name, applies in features.items() if applies]
