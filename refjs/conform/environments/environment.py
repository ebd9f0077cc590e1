"""Defines an environment, and rewrites a trace for it."""

from collections.abc import Callable, Iterator, Sequence
from enum import StrEnum, unique
from functools import partial
from typing import Final, NamedTuple, final

from refjs.conform.environments import ending, settings
from refjs.conform.environments.clusters import ClusterOperator
from refjs.conform.environments.replaying import Replay, list_interruptible_positions
from refjs.conform.generator import servers
from refjs.conform.generator.draft import Draft, Option
from refjs.conform.generator.generate import Generated
from refjs.conform.generator.streams import CONNECTED_MS
from refjs.conform.language.endpoint import api_endpoint_of_subject
from refjs.conform.traces.builder import has_message_or_id_expiry, has_pause
from refjs.conform.traces.replication import Fault, add_replicas
from refjs.conform.traces.setup import Setup
from refjs.conform.traces.trace import Ack, FormCluster, Request, Restart, Step, Trace, has_restarts
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour
from refjs.core.types.units import MILLISECOND

_SHORT_MS: Final = (130, 210, 410)
_PAUSES: Final = 3
_TIMED_DURATION_MAX: Final = 3_500
"""No pause is added after this many ms, because a timed trace is played several times slower."""
_UPDATE_ODDS: Final = 0.25
"""The probability of updates before a restart. Few traces have any, but they can also repair an unsaved state."""
_CHANGES: Final = ("PURGE", "DELETE", "UPDATE", "RESET", "PAUSE")
_AFTER_CHANGE: Final = 6
"""The weight of a position after such a request or an ack. The next publish often repairs what they left unsaved."""


@unique
class Timers(StrEnum):
    """What happens to the timers that a trace starts."""

    OWN = "own"
    LONG = "long"
    SHORT = "short"


@unique
class Cluster(StrEnum):
    """What an operator does to the three replicas of each stream."""

    NONE = ""
    STEADY = "steady"
    NEW_LEADERS = "new leaders"
    RESCALED = "rescaled"


class Environment(NamedTuple):
    """The conditions under which a trace runs. By default, a trace stays as it is, and only gets an ending."""

    storage: str = ""
    message_size: int = 0
    """If it is set, messages are padded to this size, so that few fit into a storage block."""
    timers: Timers = Timers.OWN
    setup: Setup | None = None
    """The settings with which the server starts, such as a key."""
    restarts: Sequence[Restart] | None = None
    """The restarts that replace those of the trace, together with its accounts."""
    cluster: Cluster = Cluster.NONE
    faults: Sequence[Fault] = ()
    """The faults of whole servers of the cluster."""


def rewrite_trace(trace: Trace, environment: Environment, seed: int, profile: ReleaseBehaviour = DEFAULT) -> Generated:
    """Return the form of a standalone trace that runs in ``environment``. ``seed`` decides where its events go."""
    return _Rewriting(trace, environment, seed, profile).build_trace()


def _changes_stored_state(step: Step) -> bool:
    if isinstance(step, Request):
        return "Nats-Rollup" in step.headers or api_endpoint_of_subject(step.subject).endswith(_CHANGES)
    return isinstance(step, Ack)


@final
class _Rewriting:
    def __init__(self, trace: Trace, environment: Environment, seed: int, profile: ReleaseBehaviour) -> None:
        if environment.cluster:
            environment = environment._replace(timers=Timers.LONG, restarts=())
        self._trace, self._environment = trace, environment
        restarts = has_restarts(trace) if environment.restarts is None else environment.restarts
        self._has_own_timers = environment.timers is Timers.OWN and settings.starts_short_timer(trace)
        is_paced = has_pause(trace) or has_message_or_id_expiry(trace)
        is_timed = environment.timers is Timers.SHORT or (self._has_own_timers and (bool(restarts) or is_paced))
        fixed: dict[str, bool] = {Option.TIME: is_timed, Option.RESTARTS: bool(restarts or environment.setup)}
        self._draft = draft = Draft(seed, 0, profile, {**fixed, Option.ACCOUNTS: False, Option.BOUNDARIES: False})
        draft.is_clustered = bool(environment.cluster)
        self._operator = ClusterOperator(draft)
        self._short = draft.pick(*_SHORT_MS) * MILLISECOND
        odds = {"ack_wait": 0.7, "max_age": 0.3, "duplicate_window": 0.4}
        factors = {"ack_wait": 1, "max_age": 2, "duplicate_window": 1}
        self._defaults = {name: factors[name] * self._short for name in odds if draft.happens(odds[name])}

    def build_trace(self) -> Generated:
        draft, environment = self._draft, self._environment
        if environment.cluster:
            draft.add(FormCluster(at=draft.now))
        elif environment.setup is not None:
            draft.restart(setup=environment.setup)
        replay = Replay(draft, self._trace, self._rewrite_step, keeps_pauses=environment.timers is not Timers.LONG)
        events = self._list_events()
        for position, event in zip(self._draw_positions(len(events)), events, strict=True):
            replay.add_steps_before(position)
            event()
        replay.add_steps_before(len(self._trace.steps))
        self._add_ending()
        trace = draft.trace()
        draft.rehearsal.wait_until(trace.end)
        trace = add_replicas(trace) if environment.cluster else trace
        return Generated(trace, draft.enabled_options(), draft.rehearsal.player.recording)

    def _rewrite_step(self, step: Step) -> Iterator[Step]:
        draft, environment = self._draft, self._environment
        if environment.restarts is not None and (isinstance(step, Restart) or step.account):
            return
        if environment.storage:
            step = settings.set_storage(step, environment.storage)
        if environment.timers is Timers.LONG:
            step = settings.lengthen_timers(step)
        elif environment.timers is Timers.SHORT:
            step = settings.shorten_timers(step, self._short, self._defaults)
        for each in self._operator.adapt_step(step) if environment.cluster else [step]:
            if environment.message_size and isinstance(each, Request):
                is_new = each.subject.rpartition(".")[2] not in draft.rehearsal.get_account_streams(each.account)
                yield from settings.fill_small_blocks(each, environment.message_size, is_new_stream=is_new)
            else:
                yield each

    def _list_events(self) -> list[Callable[[], None]]:
        """Return what interrupts the trace, in order."""
        environment, operator = self._environment, self._operator
        if environment.faults:
            return [partial(operator.disrupt, *fault) for fault in environment.faults]
        if environment.cluster is Cluster.RESCALED:
            return [operator.scale_down, operator.scale_up]
        if environment.cluster is Cluster.NEW_LEADERS:
            return [operator.change_leaders]
        if environment.restarts:
            return [partial(self._restart, each) for each in environment.restarts]
        return [self._pass_time] * _PAUSES if environment.timers is Timers.SHORT else []

    def _draw_positions(self, count: int) -> list[int]:
        """Return where the events go. The start of a trace has little state, and its own restarts are well placed."""
        steps, chance = self._trace.steps, self._draft.chance
        own = [index for index, step in enumerate(steps) if index and isinstance(step, Restart)][:count]
        possible = [each for each in list_interruptible_positions(self._trace) if 4 * each >= len(steps)]
        is_fault = bool(self._environment.restarts or self._environment.cluster)
        weights = [_AFTER_CHANGE if is_fault and _changes_stored_state(steps[each - 1]) else 1 for each in possible]
        return sorted([*own, *chance.choices(possible, weights, k=count - len(own))])

    def _restart(self, step: Restart) -> None:
        draft = self._draft
        if draft.happens(_UPDATE_ODDS):
            ending.update_descriptions(draft)
        servers.restart(draft, kill=step.kill, setup=step.setup)
        configs = [host.replica.stream.config for host in draft.existing_streams().values()]
        draft.wait(CONNECTED_MS if any(each.mirror or each.sources for each in configs) else 0)
        ending.read_everything(draft)

    def _pass_time(self) -> None:
        if self._draft.now < _TIMED_DURATION_MAX:
            servers.pass_time(self._draft)

    def _add_ending(self) -> None:
        draft, cluster = self._draft, self._environment.cluster
        if cluster:
            self._operator.compare_replicas()
        if self._has_own_timers and not draft.is_timed:  # In lockstep, such a timer could fire during the ending.
            ending.read_state(draft)
            return
        ending.repeat_creates(draft)
        ending.read_everything(draft)
        if draft.is_timed:
            for _ in range(2):
                servers.pass_time(draft)
            ending.read_everything(draft)
            ending.read_state(draft)
        elif cluster:
            is_steady = cluster is not Cluster.NEW_LEADERS
            ending.fire_timers(draft, self._operator.compare_replicas if is_steady else self._operator.hand_over)
            self._operator.compare_replicas()
        else:
            ending.fire_timers(draft)
