"""Defines ``Experiment``, which turns a description of servers, workloads and faults into a plan."""

from collections import Counter
from collections.abc import Iterable
from typing import Any, Final, Self, final, get_args
from zlib import crc32

import msgspec
from msgspec.structs import replace

from refjs.core.types.units import MILLISECOND, SECOND
from refjs.support.durations import Duration, nanoseconds
from refjs.support.release_names import REFJS
from refjs.support.validation_errors import format_validation_error
from sim.analysis.figures import measure
from sim.experiments.handler_times import HandlerTimes, set_handler_times
from sim.experiments.inputs import build_step, check_count, check_rate, convert_to_ms
from sim.experiments.layout import Layout
from sim.experiments.result import FIGURES, Result
from sim.experiments.retry import Retry, set_retry
from sim.experiments.runner import CONNECTING_MS, Coroutine, NotReadyError, Process, Programs, Runner
from sim.experiments.servers import PathName, build_setup
from sim.faults import LEADER, Ambush, Fault, Kill, LostDisk, Partition, Pause, PowerFailure, Replace, RollingUpdate
from sim.faults.rolling_update import UNFINISHED
from sim.faults.targets import FaultBase
from sim.histories.history import History
from sim.histories.records import Marked
from sim.limits import PATTERNS, YEAR_MS
from sim.plans.actions import (
    CONSUMER,
    STREAM,
    Action,
    AddConsumer,
    AddStream,
    Arrivals,
    Crash,
    Fill,
    Offer,
    Program,
    Publish,
    Scale,
    Work,
    client_names,
)
from sim.plans.conditions import RESTARTS
from sim.plans.fsync_times import find_next_fsync_of_refjs, spread_over_interval
from sim.plans.plan import BadPlanError, Plan, check
from sim.scenarios.playable import check_playable
from sim.scenarios.scenario import DRAIN_NS
from sim.workbench import convert_durations
from sim.world.setup import Setup
from sim.world.sites import SiteLink

type Targets = str | Iterable[str]

_ALL: Final = "all"
_STARTUPS_MS: Final = (16_000, 60_000, 180_000)
"""The times to allow for the startup. Split votes can delay the first election, and so the creation of a stream."""
_DURATION_MS: Final = 60_000
_AFTER_FAULTS_MS: Final = 20_000
_SETTLE_MS: Final = 15_000
_ACK_WAIT_NS: Final = 30 * SECOND
_REPLICAS: Final = 3
_READY_MS: Final = 15_000
_JOIN_MS: Final = 3_000
"""The time for a new server to join. A stream's replica moves to it only if it is there when the old one is removed."""
_FILLED_MAX: Final = 1 << 30
_MAX_PAYLOAD: Final = 1 << 20
_HEADER_BYTES: Final = 64
_CAREFUL: Final = Retry()


@final
class Experiment:
    """Servers, workloads and faults. Each method adds to the experiment, and returns it.

    A duration is a string such as ``"30s"``, a ``timedelta``, or a number of seconds. Times count from the start of
    the experiment, when the streams exist and are on disk. Bad input raises ``ValueError``.
    """

    def __init__(  # noqa: PLR0913 - independent options
        self,
        servers: int | None = None,
        *,
        release: str = "",
        checkout: PathName | None = None,
        config: PathName | None = None,
        supercluster: bool = False,
        duration: Duration | None = None,
        settle: Duration | None = None,
        sync_interval: Duration | None = None,
        start_up: Duration = 0,
        disk_bytes_per_second: int = 250_000_000,
        **setup: Any,  # noqa: ANN401 - the fields of ``Setup``
    ) -> None:
        """Describe a standalone server or a cluster, by default of three servers or of those in its sites.

        The servers are ``"refjs"``, a ``release`` of nats-server (by default the newest), or its source in the folder
        ``checkout``. nats-server gets the limits, timeouts and accounts of the file ``config``. With ``supercluster``,
        each region is a cluster of its own. ``sync_interval`` can be ``"always"``, and replaces that of the file.

        The publishers run for ``duration``, by default for a minute or until 20 s after the last fault. The workers
        then get ``settle`` to finish, by default 15 s more than the longest ``ack_wait``. A restarted server runs
        after ``start_up``. ``setup`` holds any other fields of ``Setup``.
        """
        if servers is not None:
            check_count("servers", servers)
        check_count("disk_bytes_per_second", disk_bytes_per_second, 0)
        fields = setup | {"supercluster": supercluster, "disk_bytes_per_second": disk_bytes_per_second}
        fields["start_up_ms"] = convert_to_ms("start_up", start_up)
        self._setup, self._notes = build_setup(release, checkout, config, sync_interval, fields)
        self._duration = None if duration is None else convert_to_ms("duration", duration)
        self._settle = None if settle is None else convert_to_ms("settle", settle)
        self._layout = Layout(servers)
        self._streams: dict[str, AddStream] = {}
        self._fills: dict[str, Fill] = {}
        self._prepared: list[AddConsumer] = []
        self._actions: list[Action] = []
        self._faults: list[Fault] = []
        self._processes: dict[str, Process] = {}
        self._coroutines: dict[str, Coroutine] = {}
        self._numbers = Counter[str]()

    # -- the deployment -----------------------------------------------------------------------------------------

    def site(self, name: str, servers: int = 1, *, region: str = "") -> Self:
        """Add a site, such as a zone, with the next servers: ``n1``, ``n2`` and so on.

        The sites of one region are a millisecond apart, and so are sites without a region or a link.
        """
        check_count("servers", servers, 0)
        self._layout.add_site(name, servers, region)
        return self

    def link(self, one: str, other: str, latency: Duration, *, bytes_per_second: int = 0) -> Self:
        """Connect two sites or regions. ``latency`` is one-way, and the bandwidth is unlimited by default."""
        convert_to_ms("latency", latency)
        latency_ms = nanoseconds(latency, unit=SECOND) / MILLISECOND
        self._layout.links.append(SiteLink((one, other), latency_ms, bytes_per_second))
        return self

    def leaf_node(self, site: str, *, latency: Duration = "20ms", bytes_per_second: int = 0, hub: str = "") -> Self:
        """Add a site with one leaf node, linked to the site or region ``hub``, by default the first site."""
        first = self._layout.add_leaf_node(site)
        return self.link(hub or first, site, latency, bytes_per_second=bytes_per_second)

    def stream(
        self,
        name: str = STREAM,
        *subjects: str,
        replicas: int | None = None,
        site: str = "",
        mirror: str = "",
        sources: Targets = (),
        **config: object,
    ) -> Self:
        """Add a stream with up to three replicas. ``config`` has its other settings, under their JetStream API names.

        The stream ``ORDERS`` stores ``orders.>`` by default. ``site`` names the leaf node that has the stream.
        """
        if name in self._streams:
            raise ValueError(f"there is already a stream {name!r}; add each stream once, before its workloads")
        leaf = self._layout.find_leaf_node(site) if site else ""
        config = convert_durations(config, SECOND) | ({"subjects": list(subjects)} if subjects else {})
        if site and not leaf:
            config.setdefault("placement", {"tags": [f"site:{site}"]})
        if replicas is not None:
            check_count("replicas", replicas)
        count = replicas or (1 if site else min(_REPLICAS, self._layout.servers))
        self._streams[name] = AddStream(0, name, count, mirror, _list_names(sources), config, leaf)
        return self

    def fill(self, size: int, *, stream: str = "", message_size: int = 128 << 10) -> Self:
        """Let a stream start with ``size`` bytes of old messages, which count in no figure.

        Consumers start after them, unless they have a ``deliver_policy`` or the stream has another ``retention``.
        """
        check_count("size", size)
        target = self._find_stream(stream)
        self._check_message_size("message_size", message_size, 1)
        if size + sum(each.count * each.size for each in self._fills.values()) > _FILLED_MAX:
            raise ValueError("the streams can start with at most 1 GiB; scale the links and disks down instead")
        if target.stream in self._fills:
            raise ValueError(f"the stream {target.stream} is filled already; fill each stream once")
        each = min(size, message_size)
        self._fills[target.stream] = Fill(0, -(-size // each), each, target.stream, _choose_subject(target))
        return self

    def consumer(self, name: str = CONSUMER, *, stream: str = "", at: Duration = 0, **config: object) -> Self:
        """Add a durable consumer. ``config`` has its settings, under their JetStream API names."""
        added = AddConsumer(convert_to_ms("at", at), self._find_stream(stream).stream, name)
        if self._has_consumer(added.stream, name):
            raise ValueError(f"there is already a consumer {name!r}; give its settings only once")
        added = replace(added, config=convert_durations(config, SECOND))
        (self._actions if added.at_ms else self._prepared).append(added)
        return self

    # -- workloads ----------------------------------------------------------------------------------------------

    def publish(  # noqa: PLR0913 - independent options
        self,
        rate: float,
        *,
        stream: str = "",
        subject: str = "",
        publishers: int = 1,
        site: str = "",
        at: Duration = 0,
        count: int | None = None,
        size: int = 0,
        ids: bool = True,
        arrivals: str = "steady",
        burst: int = 1,
        buffer: int = 100_000,
        in_flight: int = 256,
        retry: Retry | str = _CAREFUL,
    ) -> Self:
        """Add publishers, named ``p1`` onwards, at which ``rate`` messages per second arrive in total.

        The ``arrivals`` are ``"steady"`` or ``"poisson"``, with ``burst`` messages at a time. A publisher holds
        ``buffer`` messages, sends ``in_flight`` at once, and stops after ``count``. Each payload has ``size`` bytes.
        ``retry`` is a ``Retry`` or an official client, such as ``"nats.go"``. Without ``ids``, a message is retried
        only if it was certainly not stored.
        """
        check_rate(rate, publishers)
        self._check_message_size("size", size, 0)
        for name, value in (("burst", burst), ("buffer", buffer), ("in_flight", in_flight)):
            check_count(name, value)
        if count is not None:
            check_count("count", count)
        if arrivals not in Arrivals:
            raise ValueError(f'arrivals must be "steady" or "poisson", not {arrivals!r:.60}')
        target, start = self._find_stream(stream), convert_to_ms("at", at)
        offer = Offer(
            start, "", rate / publishers, YEAR_MS, 0, count or 0, Arrivals(arrivals), burst, size=size, ids=ids
        )
        offer = replace(offer, stream=target.stream, subject=subject or _choose_subject(target))
        offer = set_retry(replace(offer, buffer=buffer, in_flight=in_flight), retry)
        for number in range(publishers):
            first = start + int(number * burst * 1000 / rate)
            self._actions.append(replace(offer, client=self._name_client("p", site), from_ms=first))
        return self

    def consume(  # noqa: PLR0913 - independent options
        self,
        consumer: str = CONSUMER,
        *,
        stream: str = "",
        workers: int = 1,
        handler: HandlerTimes = 0,
        batch: int = 1,
        in_progress: Duration = 0,
        site: str = "",
        at: Duration = 0,
        **config: object,
    ) -> Self:
        """Add workers, named ``w1`` onwards, and their consumer with the settings ``config`` unless it exists.

        A worker pulls ``batch`` messages, and handles and acks one at a time. ``handler`` is a duration, a
        ``LogNormal``, a list of measured durations, or a function that draws a duration from a ``random.Random``. The
        worker sends an in-progress ack for each of its messages every ``in_progress``.
        """
        check_count("workers", workers)
        stream = self._find_stream(stream).stream
        if config or not self._has_consumer(stream, consumer):
            self.consumer(consumer, stream=stream, at=0, **config)
        work = Work(convert_to_ms("at", at), "", batch, 0, convert_to_ms("in_progress", in_progress))
        work = set_handler_times(replace(work, stream=stream, consumer=consumer), handler)
        self._actions += [replace(work, client=self._name_client("w", site)) for _ in range(workers)]
        return self

    def process(self, function: Process, *, name: str = "", site: str = "", at: Duration = 0) -> Self:
        """Add a SimPy process: a generator function that takes a ``Client``. ``name`` defaults to the function's."""
        self._processes[self._add_program(function, name, site, at)] = function
        return self

    def coroutine(self, function: Coroutine, *, name: str = "", site: str = "", at: Duration = 0) -> Self:
        """Add an ``async`` function that takes the servers' URLs, for ``nats.connect``. It is cancelled at the end."""
        self._coroutines[self._add_program(function, name, site, at)] = function
        return self

    # -- faults -------------------------------------------------------------------------------------------------

    def kill(self, target: Targets = LEADER, *, at: Duration, lasting: Duration) -> Self:
        """Kill the processes of ``"leader"``, ``"all"``, or some servers, sites or regions. They restart afterwards."""
        return self.add(*(Kill(*_convert_span(at, lasting), each) for each in _list_targets(target)))

    def cut_power(self, target: Targets = LEADER, *, at: Duration, lasting: Duration) -> Self:
        """Cut the power of the targets, which lose the writes that they have not fsynced."""
        return self.add(PowerFailure(*_convert_span(at, lasting), _list_targets(target)))

    def cut_off(self, target: Targets = LEADER, *, at: Duration, lasting: Duration, clients: bool = False) -> Self:
        """Silently drop the traffic between the targets and the other servers, and with ``clients`` all their traffic.

        A site keeps only its own clients.
        """
        return self.add(Partition(*_convert_span(at, lasting), _list_targets(target), clients=clients))

    def pause(self, target: Targets = LEADER, *, at: Duration, lasting: Duration) -> Self:
        """Suspend the processes of the targets."""
        return self.add(*(Pause(*_convert_span(at, lasting), each) for each in _list_targets(target)))

    def crash(self, client: str, *, at: Duration, lasting: Duration) -> Self:
        """Crash a publisher, a worker or a coroutine, which starts again afterwards."""
        start, length = _convert_span(at, lasting)
        return self.add(Crash(start, client, length))

    def lose_disk(self, target: str = LEADER, *, at: Duration, lasting: Duration) -> Self:
        """Stop a server, and start it again with an empty disk."""
        return self.add(LostDisk(*_convert_span(at, lasting), target))

    # -- operations ---------------------------------------------------------------------------------------------

    def rolling_update(
        self, *, at: Duration, grace: Duration = "30s", wait_for_readiness: bool = True, within: Duration | None = None
    ) -> Self:
        """Restart the servers one at a time as Kubernetes does: lame duck mode, and a kill after ``grace``.

        The next server waits until ``/healthz`` of the previous one succeeds. An update that takes longer than
        ``within`` stops, and gets a note. By default, each server has 15 s to become ready.
        """
        grace_ms = convert_to_ms("grace", grace)
        usual = self._layout.servers * (grace_ms + self._setup.start_up_ms + _READY_MS)
        lasting_ms = usual if within is None else convert_to_ms("within", within)
        return self.add(RollingUpdate(convert_to_ms("at", at), lasting_ms, grace_ms, wait_for_readiness))

    def scale(self, replicas: int, *, at: Duration, stream: str = "") -> Self:
        """Change the number of a stream's replicas."""
        check_count("replicas", replicas)
        return self.add(Scale(convert_to_ms("at", at), replicas, self._find_stream(stream).stream))

    def replace(self, target: str = LEADER, *, at: Duration, after: Duration = "10s") -> Self:
        """Let a server fail for good. An empty server joins ``after`` that, and the operator removes the failed one."""
        start, delay = convert_to_ms("at", at), convert_to_ms("after", after)
        return self.add(Replace(start, delay, target, delay + self._setup.start_up_ms + _JOIN_MS))

    def add(self, *steps: Fault | Action | type[Fault | Action], **fields: object) -> Self:
        """Add any fault of ``sim.faults`` or action of ``sim.actions``, as in ``add(SlowDisk, at="5s", lasting="1m")``.

        A field such as ``at_ms`` is written without its unit, and takes a duration. Finished steps can be added too.
        """
        for given in steps:
            step = build_step(given, fields) if isinstance(given, type) else given
            if fields and step is given:
                raise TypeError("give the fields either to the step or to add(), but not to both")
            if isinstance(step, FaultBase):
                self._faults.append(step)
            elif isinstance(step, get_args(Action)):
                self._actions.append(step)
            else:
                raise TypeError(f"{step!r:.60} is neither a fault of sim.faults nor an action of sim.actions")
        return self

    # -- running ------------------------------------------------------------------------------------------------

    def plan(self, seed: int = 1) -> Plan:
        """Return the plan, for example to save it. Its times include the startup of the servers."""
        return self._build_plan(seed, _STARTUPS_MS[0])[0]

    def run(self, seed: int = 1, *, capture: bool = False) -> Result:
        """Simulate the experiment. ``capture`` also records the network messages. A program's exception is raised.

        The first run of a release of nats-server builds it, and raises ``ValueError`` if Go is missing.
        """
        problem = ""
        for startup_ms in _STARTUPS_MS:
            plan, origin_ms = self._build_plan(seed, startup_ms)
            programs = Programs(self._processes, self._coroutines)
            runner = Runner(plan, startup_ms * MILLISECOND, origin_ms * MILLISECOND, programs)
            try:
                played = runner.play(capture=capture)
            except NotReadyError as error:
                problem = str(error)
                continue
            measured = measure(played.history)
            return Result(
                **{name: getattr(measured, name) for name in FIGURES},
                release=self._setup.release,
                known_bugs=tuple(runner.usage.list_known_bugs(self._setup.release)),
                notes=(*self._notes, *played.notes, *_list_unfinished_updates(played.history)),
                returned=runner.returned,
                run=played,
                origin_ns=origin_ms * MILLISECOND,
            )
        raise ValueError(f"the experiment cannot start, because {problem}")

    def _build_plan(self, seed: int, startup_ms: int) -> tuple[Plan, int]:
        """Return the plan, and the time at which the experiment starts in it."""
        setup = self._layout.complete_setup(self._setup)
        if setup.release == REFJS and setup.servers > 1 and not setup.leaf_nodes:  # Its Raft logs have no lazy fsync.
            setup = replace(setup, sync_interval="")
        origin = startup_ms
        if setup.sync_interval_ns and any(isinstance(each, PowerFailure | Ambush) for each in self._faults):
            interval = setup.sync_interval_ns // MILLISECOND
            # The seeds spread the start, and so the failure, over the time between two fsyncs of nats-server.
            shift = spread_over_interval(interval, seed - 1)
            origin = startup_ms + shift if setup.real else find_next_fsync_of_refjs(startup_ms, interval)
            setup = replace(setup, written_back_ms=origin) if setup.real else setup
        setup = replace(setup, limited_from_ms=origin - CONNECTING_MS) if self._fills else setup
        duration, healed = self._find_duration()
        faults = [replace(each, at_ms=origin + each.at_ms) for fault in self._faults for each in _expand(fault, setup)]
        actions = [_move_action(each, origin, duration, seed) for each in self._actions]
        end_ms = origin + max(duration, healed) + max(2, self._find_settle_time())
        # A run stops its publishers shortly before its end, but never before ``heal_ms``.
        is_cut_short = end_ms - DRAIN_NS // MILLISECOND < origin + duration
        heal_ms = origin + max(healed, duration if is_cut_short else 0) + 1
        consumers_and_clients = map(self._skip_old_messages, (*self._prepared, *actions))
        clients = (*self._streams.values(), *self._fills.values(), *consumers_and_clients)
        plan = Plan(heal_ms, end_ms, tuple(faults), clients, setup)
        try:
            plan = msgspec.convert(msgspec.to_builtins(replace(plan, scenario="whatif", seed=seed)), Plan)
            check(plan)
            if setup.real:
                check_playable("whatif", plan, has_programs=True)
        except msgspec.ValidationError as error:
            problem = format_validation_error(error, patterns=PATTERNS)
            raise ValueError(f"the experiment's plan is invalid: {problem}") from None
        except BadPlanError as error:
            raise ValueError(str(error)) from None
        return plan, origin

    def _find_duration(self) -> tuple[int, int]:
        """Return how long the publishers run, and the end of the last fault."""
        crashes = [each for each in self._actions if isinstance(each, Crash)]
        for client in (each.client for each in crashes if each.client in self._processes):
            raise ValueError(f"the process {client} cannot be crashed; let it skip its work, or use a coroutine")
        steps: list[Fault | Crash] = [*self._faults, *crashes]
        healed = max(map(self._find_end_of_fault, steps), default=0)
        if self._duration is None:
            last = max((each.at_ms for each in self._actions), default=0)
            return max(healed + _AFTER_FAULTS_MS if steps else _DURATION_MS, last + _AFTER_FAULTS_MS), healed
        for step in (each for each in (*self._faults, *self._actions) if each.at_ms > self._duration):
            raise ValueError(f"something starts at {step.at_ms / 1000:g} s, after the end; raise the duration")
        return self._duration, healed

    def _find_end_of_fault(self, step: Fault | Crash) -> int:
        if isinstance(step, Replace):
            return step.at_ms + max(step.lasting_ms + self._setup.start_up_ms, step.remove_ms)
        return step.at_ms + step.lasting_ms + (self._setup.start_up_ms if isinstance(step, RESTARTS) else 0)

    def _check_message_size(self, name: str, size: int, least: int) -> None:
        check_count(name, size, least)
        allowed = self._setup.config.get("max_payload", _MAX_PAYLOAD)
        if isinstance(allowed, int) and size > allowed - _HEADER_BYTES:
            raise ValueError(f"{name} can be at most {allowed - _HEADER_BYTES:,}, because of the servers' max_payload")

    def _skip_old_messages(self, added: Action) -> Action:
        if not isinstance(added, AddConsumer) or added.stream not in self._fills:
            return added
        is_queue = self._streams[added.stream].config.get("retention", "limits") != "limits"
        return added if is_queue else replace(added, config={"deliver_policy": "new"} | added.config)

    def _find_settle_time(self) -> int:
        if self._settle is not None:
            return self._settle
        waits = [0]
        for added in (each for each in (*self._prepared, *self._actions) if isinstance(each, AddConsumer)):
            given = added.config.get("backoff") or [added.config.get("ack_wait", _ACK_WAIT_NS)]
            waits += [each for each in given if isinstance(each, int)] if isinstance(given, list | tuple) else []
        return _SETTLE_MS + max(waits) // MILLISECOND

    # -- names --------------------------------------------------------------------------------------------------

    def _find_stream(self, name: str) -> AddStream:
        """Return a stream, by default the first one. An experiment without streams gets the stream ``ORDERS``."""
        if not self._streams and not name:
            self.stream()
        if name and name not in self._streams:
            raise ValueError(f"there is no stream {name!r}; add it first with stream({name!r})")
        return self._streams[name] if name else next(iter(self._streams.values()))

    def _has_consumer(self, stream: str, name: str) -> bool:
        added = (each for each in (*self._prepared, *self._actions) if isinstance(each, AddConsumer))
        return any((each.stream, each.consumer) == (stream, name) for each in added)

    def _name_client(self, prefix: str, site: str) -> str:
        self._numbers[prefix] += 1
        name = f"{prefix}{self._numbers[prefix]}"
        self._layout.place_client(name, site)
        return name

    def _add_program(self, function: object, name: str, site: str, at: Duration) -> str:
        if not callable(function):
            raise TypeError(f"give the function itself, without calling it, not {function!r:.60}")
        name = name or getattr(getattr(function, "func", function), "__name__", "program").strip("<>")
        if name in client_names(tuple(self._actions)):
            raise ValueError(f"there is already a client {name!r}; give this one its own `name`")
        self._layout.place_client(name, site)
        self._actions.append(Program(convert_to_ms("at", at), name))
        return name


def _list_unfinished_updates(history: History) -> list[str]:
    stopped = (each.server for each in history.of(Marked) if each.detail == UNFINISHED)
    return [f"the rolling update did not get past {server} in time; raise `within`" for server in stopped]


def _list_names(names: Targets) -> tuple[str, ...]:
    return (names,) if isinstance(names, str) else tuple(names)


def _list_targets(target: Targets) -> tuple[str, ...]:
    if not (names := _list_names(target)):
        raise ValueError("a fault needs at least one target")
    return names


def _convert_span(at: Duration, lasting: Duration) -> tuple[int, int]:
    return convert_to_ms("at", at), convert_to_ms("lasting", lasting)


def _choose_subject(stream: AddStream) -> str:
    """Return a subject that the stream stores."""
    if stream.mirror or (stream.sources and "subjects" not in stream.config):
        raise ValueError(f"{stream.stream} only copies messages; publish to its origin with stream=NAME")
    subjects = stream.config.get("subjects")
    first = str(subjects[0]) if isinstance(subjects, list) and subjects else f"{stream.stream.lower()}.>"
    return ".".join("new" if token in {"*", ">"} else token for token in first.split("."))


def _expand(fault: Fault, setup: Setup) -> list[Fault]:
    """Replace the target ``all`` with the servers and the leaf nodes."""
    servers = setup.server_names + setup.leaf_node_names
    if _ALL not in fault.servers():
        return [fault]
    if isinstance(fault, Kill | Pause):
        return [replace(fault, target=name) for name in servers]
    return [replace(fault, targets=servers) if isinstance(fault, PowerFailure) else fault]


def _move_action(action: Action, origin: int, duration: int, seed: int) -> Action:
    """Return an action with the times of the plan. A built-in client connects before it is due."""
    at = origin + action.at_ms
    if isinstance(action, Offer | Publish) and action.until_ms:
        times = {"from_ms": origin + action.from_ms, "until_ms": origin + min(duration, action.until_ms)}
        action = replace(action, at_ms=at - CONNECTING_MS, **times)
        if isinstance(action, Offer) and action.arrivals is Arrivals.POISSON:
            return replace(action, seed=crc32(f"{seed} {action.client}".encode()))
        return action
    if isinstance(action, Work):
        is_drawn = action.work_p99_ms or action.work_ms_samples
        return replace(action, at_ms=at if action.at_ms else at - CONNECTING_MS, work_seed=seed if is_drawn else 0)
    return replace(action, at_ms=at)
