"""Runs the client actions in a simulation plan, using one administrator and the clients that the plan names.

If a client action uses a stream or consumer that the simulation plan creates, the action waits until that stream or
consumer exists.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, assert_never, final

import msgspec

from refjs.core.types.time_text import format_time
from refjs.core.types.units import MILLISECOND, Nanos
from sim.clients.administrator import Administrator
from sim.clients.application import Application
from sim.clients.applications import Publisher, Worker
from sim.clients.backup_client import BackupClient
from sim.clients.concurrent_admin import ConcurrentAdmin
from sim.clients.filler import Filler
from sim.clients.handler import Handler, Pushed
from sim.clients.inspector import Inspector
from sim.clients.offering import OfferingPublisher
from sim.clients.ordered_consumer import OrderedConsumer
from sim.clients.puller import Turn
from sim.clients.sender import Sender
from sim.clients.surveyor import Surveyor
from sim.clients.varied_stream import VariedStream
from sim.clients.writers import Burster, KeyWriter
from sim.plans.actions import (
    ADMINISTRATOR,
    STREAM,
    Action,
    AddConsumer,
    AddStream,
    Administration,
    Ask,
    Backup,
    Burst,
    Contend,
    Converse,
    Crash,
    CrashService,
    Delete,
    DeleteMessages,
    Examination,
    Fill,
    Follow,
    Inspect,
    KeyValue,
    Meddle,
    Offer,
    PauseConsumer,
    Play,
    Program,
    Publish,
    Pull,
    Purge,
    RemovePeer,
    Scale,
    Send,
    Serving,
    Step,
    Survey,
    Update,
    UpdateConsumer,
    Vary,
    Work,
    client_names,
)
from sim.plans.plan import BadPlanError

if TYPE_CHECKING:
    from sim.clients.trace_player import TracePlayer
    from sim.clients.vector_client import VectorClient

Client = (
    Publisher
    | OfferingPublisher
    | KeyWriter
    | Burster
    | Sender
    | VariedStream
    | Worker
    | Handler
    | OrderedConsumer
    | Inspector
)


def _do_nothing() -> None:
    """Do nothing when a request succeeds."""


@final
class Workload:
    """The set of all clients in a run."""

    def __init__(self, app: Application, actions: tuple[Action, ...]) -> None:
        """Create the workload. Raise ``BadPlanError`` if a client uses a stream that no action creates."""
        _check_used_streams_created(actions)
        self.streams = tuple(action for action in actions if isinstance(action, AddStream))
        self.stream = self.streams[0].stream if self.streams else STREAM
        """The stream whose leader is targeted when a fault or an action refers to "the leader"."""
        worked_on = [action for action in actions if isinstance(action, Pull | Work)]
        self.consumers = tuple(dict.fromkeys(f"{action.stream}/{action.consumer}" for action in worked_on))
        self.endpoints = (ADMINISTRATOR, *client_names(actions))
        self.programs: set[str] = set()
        """The users' programs that the scenario runs."""
        self._app = app
        self._actions = actions
        self._administrator = Administrator(app, ADMINISTRATOR)
        self._clients: dict[str, list[Client]] = {}
        self._awaited = {_name_created_by_action(action) for action in actions} - {""}
        self._queued: list[str] = []
        """The streams and consumers whose creation has been requested."""
        self._waiting: dict[str, list[Callable[[], None]]] = {}
        self._fillers: dict[str, Filler] = {}
        self._configs: dict[str, dict[str, object]] = {}
        self._vector_clients: deque[VectorClient | TracePlayer | BackupClient | ConcurrentAdmin | Surveyor] = deque()

    def start(self, administrator_delay_ns: Nanos = 0) -> None:
        """Schedule every action of the plan. API requests wait until the administrator has connected."""
        if administrator_delay_ns:
            self._app.world.after(administrator_delay_ns, self._administrator.start)
        else:
            self._administrator.start()
        for action in self._actions:
            self._app.world.at(action.at_ms * MILLISECOND, partial(self._run_action, action))

    def stop_publishers(self) -> None:
        """Stop publishers from sending new messages. Consumer clients keep running."""
        for clients in self._clients.values():
            for client in clients:
                if not isinstance(client, Worker):  # every other client type has a ``stop`` method
                    client.stop()

    def describe_unfinished_setup(self) -> list[str]:
        """Describe the create and update requests that never succeeded, including the last error."""
        unfilled = [
            f"{stream} was never filled: {each.last_error}" for stream, each in self._fillers.items() if each.left
        ]
        return self._administrator.describe_unfinished_requests() + unfilled

    def request_leader_step_down(self) -> None:
        """Send one leader step-down request for the stream, and ignore the response."""
        self._administrator.fire_and_forget(f"$JS.API.STREAM.LEADER.STEPDOWN.{self.stream}")

    def request_replica_count(self, stream: str, replicas: int) -> None:
        """Request a new replica count, and retry until the update succeeds or a newer count supersedes it."""
        config = self._configs.setdefault(stream, stream_config_of(AddStream(0, stream)))
        config["num_replicas"] = replicas
        self._administrator.retry_until_done_or_replaced(f"$JS.API.STREAM.UPDATE.{stream}", msgspec.json.encode(config))

    def _run_action(self, action: Action) -> None:
        match action:
            case AddStream():
                config = stream_config_of(action, self._app.domains)
                self._configs[action.stream] = config
                self._queue_setup_request(f"STREAM.CREATE.{action.stream}", config, action.stream)
            case AddConsumer():
                request = *_build_consumer_request(action, action.config), _name_created_by_action(action)
                needed = _name_content(action.stream) if action.config.get("deliver_policy") == "new" else ""
                self._run_when_created(needed, partial(self._queue_setup_request, *request))
            case Fill():
                done = partial(self._run_actions_awaiting_creation, _name_content(action.stream))
                self._fillers[action.stream] = Filler(self._app, action, done)
                self._run_when_created(action.stream, self._fillers[action.stream].start)
            case Scale():
                self._run_when_created(
                    action.stream, partial(self.request_replica_count, action.stream, action.replicas)
                )
            case Ask():
                self._queue_setup_request(action.request, action.body, "")
            case Purge() | Update() | DeleteMessages() | RemovePeer():
                self._run_when_created(action.stream, partial(self._run_admin_action, action))
            case UpdateConsumer() | PauseConsumer() | Delete():
                # A stream that is deleted before its consumers exist would leave their creation failing for ever.
                queued = [name for name in self._queued if name.startswith(f"{action.stream}/")]
                needed = f"{action.stream}/{action.consumer}" if action.consumer else [action.stream, *queued][-1]
                self._run_when_created(needed, partial(self._run_admin_action, action))
            case Crash():
                self._crash_and_restart_client(action)
            case Converse() | Play() | Meddle() | Survey():
                self._queue_and_run_blocking_client(action)
            case Backup():
                self._run_when_created(action.stream, partial(self._queue_and_run_blocking_client, action))
            case CrashService() | Step() | Program():
                self._check_run_elsewhere(action)
            case _:
                self._start_client(action)

    def _check_run_elsewhere(self, action: CrashService | Step | Program) -> None:
        """Raise ``BadPlanError`` unless the scenario performs the action itself."""
        if isinstance(action, CrashService):
            raise BadPlanError(f"the crash_service at {action.at_ms} ms is valid only for an application")
        if isinstance(action, Step):
            raise BadPlanError(f"the step at {action.at_ms} ms is valid only in the raft_steps scenario")
        if action.client not in self.programs:
            raise BadPlanError(f"the plan lacks the code of the program {action.client}; run its experiment instead")

    def _queue_and_run_blocking_client(self, action: Examination) -> None:
        """Queue a client that makes blocking calls, and run the queued clients one after another."""
        number = len(self._clients)
        if isinstance(action, Backup):
            self._vector_clients.append(BackupClient(self._app, action, number))
        elif isinstance(action, Meddle):
            self._vector_clients.append(ConcurrentAdmin(self._app, action, number))
        elif isinstance(action, Survey):
            self._vector_clients.append(Surveyor(self._app, action, number))
        elif isinstance(action, Play):
            from sim.clients.trace_player import TracePlayer  # noqa: PLC0415 - few runs need refjs.conform

            self._vector_clients.append(TracePlayer(self._app, action, number))
        else:
            from sim.clients.vector_client import VectorClient  # noqa: PLC0415 - few runs need the corpus

            self._vector_clients.append(VectorClient(self._app, action, number))
        if len(self._vector_clients) == 1:
            while self._vector_clients:
                self._vector_clients[0].start()
                self._vector_clients.popleft()

    def _start_client(self, action: Serving) -> None:
        """Create a client, and start it once its stream or consumer exists."""
        client = self._create_client(action, len(self._clients))
        self._clients.setdefault(action.client, []).append(client)
        needed = f"{action.stream}/{action.consumer}" if isinstance(action, Pull | Work) else action.stream
        self._run_when_created(needed, client.start)

    def _create_client(self, action: Serving, number: int) -> Client:
        match action:
            case Publish():
                return Publisher(self._app, action, number)
            case Offer():
                return OfferingPublisher(self._app, action, number)
            case Contend() | KeyValue():
                return KeyWriter(self._app, action, number)
            case Burst():
                return Burster(self._app, action, number)
            case Send():
                return Sender(self._app, action, number)
            case Vary():
                return VariedStream(self._app, action, number)
            case Pull():
                return Worker(self._app, action, number, self._priority_group_position(action))
            case Work():
                return Handler(
                    self._app,
                    action,
                    number,
                    self._deliver_subject_and_group(action),
                    self._priority_group_position(action),
                )
            case Follow():
                return OrderedConsumer(self._app, action, number)
            case Inspect():
                added = [each for each in self._actions if isinstance(each, AddConsumer)]
                names = dict.fromkeys(each.consumer for each in added if each.stream == action.stream)
                return Inspector(self._app, action, number, tuple(names))
            case _:
                assert_never(action)

    def _deliver_subject_and_group(self, work: Work) -> Pushed:
        """Return the deliver subject and queue group of the action's consumer. Both are empty for a pull consumer."""
        config = self._planned_consumer_config(work)
        subject, queue = config.get("deliver_subject", ""), config.get("deliver_group", "")
        return Pushed(str(subject).encode(), str(queue).encode())

    def _priority_group_position(self, work: Pull | Work) -> Turn:
        """Return a client's position in its consumer's priority group, based on the order of actions in the plan."""
        config = self._planned_consumer_config(work)
        groups = config.get("priority_groups")
        if not isinstance(groups, list | tuple):
            return Turn()
        name = work.stream, work.consumer
        others = [
            each for each in self._actions if isinstance(each, Pull | Work) and (each.stream, each.consumer) == name
        ]
        return Turn(str(config.get("priority_policy", "")), str(groups[0]), others.index(work))

    def _planned_consumer_config(self, work: Pull | Work | UpdateConsumer) -> dict[str, object]:
        """Return the configuration that the plan specifies for an action's consumer."""
        name = f"{work.stream}/{work.consumer}"
        added = (
            each for each in self._actions if isinstance(each, AddConsumer) and _name_created_by_action(each) == name
        )
        return next((each.config for each in added), {})

    def _run_admin_action(self, action: Administration) -> None:
        """Send the API requests for a one-off administrative action."""
        match action:
            case Purge():
                purge = {"filter": action.subject, "keep": action.keep, "seq": action.seq}
                said = {name: value for name, value in purge.items() if value}
                self._send_admin_request(f"STREAM.PURGE.{action.stream}", said)
            case Update():
                config = self._configs.setdefault(action.stream, stream_config_of(AddStream(0, action.stream)))
                changed = partial(config.update, action.config)
                self._send_admin_request(f"STREAM.UPDATE.{action.stream}", config | action.config, changed)
            case UpdateConsumer():
                subject, request = _build_consumer_request(
                    action, self._planned_consumer_config(action) | action.config
                )
                self._send_admin_request(subject, request | {"action": "update"})
            case PauseConsumer():
                until = format_time(self._app.world.now + self._app.epoch_ns + action.lasting_ms * MILLISECOND)
                pause: dict[str, object] = {"pause_until": until} if action.lasting_ms else {}
                self._send_admin_request(f"CONSUMER.PAUSE.{action.stream}.{action.consumer}", pause)
            case Delete():
                kind = "CONSUMER" if action.consumer else "STREAM"
                name = f"{action.stream}.{action.consumer}".rstrip(".")
                self._administrator.request_with_retries(f"$JS.API.{kind}.DELETE.{name}", b"", _do_nothing)
            case RemovePeer():
                self._send_admin_request(f"STREAM.PEER.REMOVE.{action.stream}", {"peer": action.server})
            case DeleteMessages():
                for number in range(action.count):
                    self._send_admin_request(
                        f"STREAM.MSG.DELETE.{action.stream}", {"seq": action.first + number * action.step}
                    )
            case _:
                assert_never(action)

    def _send_admin_request(
        self, subject: str, request: dict[str, object], done: Callable[[], None] = _do_nothing
    ) -> None:
        self._administrator.request_with_retries(f"$JS.API.{subject}", msgspec.json.encode(request), done)

    def _crash_and_restart_client(self, crash: Crash) -> None:
        for client in self._clients.get(crash.client, []):
            if client.up:
                client.crash()
                self._app.world.after(crash.lasting_ms * MILLISECOND, client.start)

    def _queue_setup_request(self, subject: str, request: dict[str, object], added: str) -> None:
        body = msgspec.json.encode(request)
        self._queued.append(added)
        self._administrator.queue_api_request(
            f"$JS.API.{subject}", body, partial(self._run_actions_awaiting_creation, added)
        )

    def _run_when_created(self, needed: str, action: Callable[[], None]) -> None:
        """Run ``action`` as soon as the stream or consumer named ``needed`` has been created."""
        if needed in self._awaited:
            self._waiting.setdefault(needed, []).append(action)
        else:
            action()

    def _run_actions_awaiting_creation(self, added: str) -> None:
        if not added:
            return
        self._awaited.discard(added)
        if "/" in added:
            self._administrator.start_polling_ack_floor(added)
        for action in self._waiting.pop(added, []):
            action()


def _check_used_streams_created(actions: tuple[Action, ...]) -> None:
    """Raise ``BadPlanError`` if a client uses a stream that none of the ``actions`` creates."""
    created = {action.stream for action in actions if isinstance(action, AddStream)}
    created |= {action.stream for action in actions if isinstance(action, Send | Vary)}
    created |= {action.request.removeprefix("STREAM.CREATE.") for action in actions if isinstance(action, Ask)}
    for action in actions:
        if isinstance(action, Serving) and action.stream not in created:
            raise BadPlanError(
                f"the client {action.client!r} uses the stream {action.stream!r}, which no action creates: "
                "add an `add_stream` action to `clients`"
            )


def _name_content(stream: str) -> str:
    return f"the content of {stream}"


def _name_created_by_action(action: Action) -> str:
    """Return the ``stream`` or ``stream/consumer`` name that an action creates, or an empty string."""
    match action:
        case AddStream():
            return action.stream
        case AddConsumer():
            return f"{action.stream}/{action.consumer}"
        case Fill():
            return _name_content(action.stream)
        case _:
            return ""


def _build_consumer_request(
    action: AddConsumer | UpdateConsumer, config: dict[str, object]
) -> tuple[str, dict[str, object]]:
    """Return the API subject and request body for creating or updating a durable consumer."""
    config = {"durable_name": action.consumer, "ack_policy": "explicit", **config}
    request: dict[str, object] = {"stream_name": action.stream, "config": config}
    return f"CONSUMER.DURABLE.CREATE.{action.stream}.{action.consumer}", request


def stream_config_of(action: AddStream, domains: Mapping[str, str] | None = None) -> dict[str, object]:
    """Return the configuration of the stream that an ``AddStream`` action creates.

    ``domains`` has the JetStream domain of each stream, if there are leaf nodes.
    """

    def refer_to_origin(name: str) -> dict[str, object]:
        if not domains or name not in domains or domains[name] == domains[action.stream]:
            return {"name": name}
        return {"name": name, "external": {"api": f"$JS.{domains[name]}.API"}}

    config: dict[str, object] = {"name": action.stream, "storage": "file", "num_replicas": action.replicas}
    if action.mirror:
        config["mirror"] = refer_to_origin(action.mirror)
    elif action.sources:
        config["sources"] = [refer_to_origin(name) for name in action.sources]
    else:
        config["subjects"] = [f"{action.stream.lower()}.>"]
    return config | action.config
