"""Defines ``Plan``, a complete description of a run that users can read, edit and replay.

A plan holds the scenario name, the cluster setup, the client actions and the faults. A scenario generates a plan from a
seed. Two runs of the same plan produce byte-identical histories. Times are whole milliseconds since the start of the
run.
"""

from pathlib import Path
from typing import Final, final

import msgspec

from refjs.support import yaml_file
from refjs.support.bad_input import BadInputError
from refjs.support.input_files import read_text_file
from refjs.support.validation_errors import format_validation_error
from refjs.support.yaml_file import BadYamlError
from sim.faults import (
    LEADER,
    Blow,
    Cue,
    Fate,
    Fault,
    FileClass,
    Millis,
    Reconfigure,
    Reshape,
    StepDown,
    Victim,
    describe,
    targets,
)
from sim.faults.machines import max_added_servers
from sim.histories.history import History
from sim.histories.records import Began, ConsumerTerms
from sim.histories.requests import history_record_for_request, parse_recorded_stream_config
from sim.limits import INT64_MAX, PATTERNS, REPEATS_MAX
from sim.plans.actions import (
    ADMINISTRATOR,
    Action,
    AddConsumer,
    AddStream,
    Ask,
    Converse,
    Crash,
    DeleteMessages,
    Ending,
    Ids,
    Send,
    Update,
    UpdateConsumer,
    client_names,
    describe_action,
)
from sim.plans.renamed_scenarios import SMALL_SCENARIOS, find_current_scenario_name
from sim.plans.site_checks import find_site_problems
from sim.plans.trace_files import BadTraceError, embed_traces
from sim.world.setup import ALL_SIZES, Setup, SizeGroup, server_name
from sim.world.sites import list_places
from sim.world.topology import Shape

_HEADER: Final = (
    "# The plan of a simulated run. To repeat it: refjs sim replay FILE. After editing it: refjs sim run --plan FILE\n"
)
_READING_ORDER: Final = (
    "scenario",
    "seed",
    "setup",
    "clients",
    "faults",
    "heal_ms",
    "end_ms",
    "came_to",
    "known_failure",
)

_SELDOM: Final = (
    "without",
    "stop_after_ms",
    "stall_after_ms",
    "arguments",
    "step_us",
    "release",
    "profile",
    "quicker",
    "snapshot_entries",
    "snapshot_part",
    "tags",
    "sync_interval",
    "exact_clocks",
    "small_sizes",
    "leaf_nodes",
    "sites",
    "links",
    "real",
    "checkout",
    "config",
    "supercluster",
    "written_back_ms",
    "start_up_ms",
    "disk_bytes_per_second",
    "limited_from_ms",
)
"""The setup fields that are written to a plan only if they are set."""

_SELDOM_DONE: Final = frozenset(
    {"again_after_ms", "ignore_one_in", "last", "nak_again", "seq", "max_memory", "sync_interval_ms", "together"}
    | {"profile", "from_ms", "until_ms", "work_p99_ms", "work_seed"}
)
"""The fault and action fields that are written to a plan only if they are not 0."""

_CHOICES: Final = {
    "fault": yaml_file.union_member_tags(Fault),
    "do": yaml_file.union_member_tags(Action),
    "shape": tuple(Shape),
    "small_sizes": ALL_SIZES,
    "fate": tuple(Fate),
    "files": tuple(FileClass),
    "cue": tuple(Cue),
    "blow": tuple(Blow),
    "victim": tuple(Victim),
    "ids": tuple(Ids),
    "ending": tuple(Ending),
}


@final
class RecordedResult(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The saved result of a run, which a replay compares with its own result."""

    verdict: str
    history: str
    """The fingerprint of the run's history."""
    violated: tuple[str, ...] = ()
    refjs: str = ""
    """The version that made the run. Versions up to 0.4.0 did not record it."""


@final
class KnownFailure(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What a plan has shown on nats-server. ``harms`` holds the exact sentence of each harm."""

    id: str
    title: str
    harms: tuple[str, ...]


@final
class Plan(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A run in two phases: faults are active until ``heal_ms``, and the cluster then recovers until ``end_ms``.

    If a plan omits its clients or setup, ``sim.scenarios.scenario.complete`` fills them in from the scenario.
    """

    heal_ms: Millis
    end_ms: Millis
    faults: tuple[Fault, ...] = ()
    clients: tuple[Action, ...] | None = None
    setup: Setup | None = None
    scenario: str = ""
    seed: int | None = None
    came_to: RecordedResult | None = None
    known_failure: KnownFailure | None = None

    @property
    def is_real(self) -> bool:
        """Whether nats-server itself plays the plan, in simulated time."""
        return self.setup is not None and self.setup.real

    @property
    def server_names(self) -> tuple[str, ...]:
        """The names of the initial servers, followed by the servers that may join later."""
        servers = (self.setup or Setup()).servers + max_added_servers(self.faults)
        return tuple(server_name(number) for number in range(1, servers + 1))

    def tags(self) -> dict[str, tuple[str, ...]]:
        """Return every tag that each server may have during the run, omitting servers without tags."""
        own, found = (self.setup or Setup()).tags, dict[str, tuple[str, ...]]()
        restarts = [fault for fault in self.faults if isinstance(fault, Reconfigure)]
        for name in self.server_names:
            more = [tag for fault in restarts if {name, LEADER} & {*fault.targets} for tag in fault.tags]
            found[name] = tuple(dict.fromkeys((*own.get(name, ()), *more)))
        return {name: tags for name, tags in found.items() if tags}

    def dump(self) -> str:
        """Return the plan as YAML, with one line for each fault and each action."""
        return _HEADER + yaml_file.dump_yaml(self.as_data())

    def as_data(self) -> dict[str, object]:
        """Return the plan as plain dicts and lists, with the fields in reading order."""
        plain: dict[str, object] = msgspec.to_builtins(self)
        if isinstance(plain["setup"], dict):
            plain["setup"] = {name: value for name, value in plain["setup"].items() if value or name not in _SELDOM}
        ordered = {name: plain[name] for name in _READING_ORDER if plain[name] not in (None, "")}
        for name in ("clients", "faults"):
            steps = ordered.get(name)
            if isinstance(steps, list | tuple):
                ordered[name] = [_put_time_first_and_drop_empty(step) for step in steps]
        return ordered


class BadPlanError(BadInputError):
    """The input is not a valid plan. The error message is one sentence."""


def load_plan(path: Path) -> Plan:
    """Read a plan from a YAML file, or raise ``BadPlanError`` if the file is unreadable or invalid."""
    try:
        text = read_text_file(path)
    except OSError as error:
        raise BadPlanError(f"cannot read the plan {path}: {error.strerror}") from error
    return parse_plan_file(text, path)


def parse_plan_file(text: str, path: Path) -> Plan:
    """Do the same as ``load_plan`` with the content of the file ``path``."""
    try:
        plan = parse_plan(text)
    except BadPlanError as error:
        raise BadPlanError(f"{path} is not a valid plan: {error}") from error
    return with_trace_files(plan, path.parent)


def with_trace_files(plan: Plan, folder: Path) -> Plan:
    """Return a plan that contains the trace files that it names. Raise ``BadPlanError`` if one is invalid."""
    try:
        clients = plan.clients and tuple(embed_traces(action, folder) for action in plan.clients)
    except BadTraceError as error:
        raise BadPlanError(str(error)) from error
    return msgspec.structs.replace(plan, clients=clients)


def parse_plan(text: str) -> Plan:
    """Parse a plan from YAML text, or raise ``BadPlanError`` if the text is not a valid plan."""
    try:
        plan = yaml_file.parse_yaml(text, Plan, choices=_CHOICES, patterns=PATTERNS)
    except BadYamlError as error:
        raise BadPlanError(str(error)) from error
    if plan.end_ms <= plan.heal_ms:
        raise BadPlanError(f"end_ms ({plan.end_ms}) must be greater than heal_ms ({plan.heal_ms})")
    return with_current_scenario_name(plan)


def with_current_scenario_name(saved: Plan) -> Plan:
    """Return a plan that was read from a file, with today's name of its scenario and the sizes of the old name."""
    plan = msgspec.structs.replace(saved, scenario=find_current_scenario_name(saved.scenario))
    return with_small_sizes(plan, ALL_SIZES) if saved.scenario in SMALL_SCENARIOS else plan


def with_small_sizes(plan: Plan, small: tuple[SizeGroup, ...]) -> Plan:
    """Return a plan in which exactly the groups ``small`` have small sizes."""
    return msgspec.structs.replace(plan, setup=msgspec.structs.replace(plan.setup or Setup(), small_sizes=small))


def plan_of(history: History) -> Plan | None:
    """Return the plan stored in a history, or None if the history was not recorded by the simulator."""
    began = next(history.of(Began), None)
    if began is None or not began.plan:
        return None
    try:
        return with_current_scenario_name(msgspec.convert(began.plan, Plan))
    except msgspec.ValidationError as error:
        problem = format_validation_error(error, patterns=PATTERNS)
        raise BadPlanError(f"the plan in the history is not valid in this version of refjs: {problem}") from error


def in_words(plan: Plan) -> list[str]:
    """Describe every action and fault of a plan, in chronological order."""
    steps = [(action.at_ms, f"{action.at_ms / 1000:.3f} s: {describe_action(action)}") for action in plan.clients or ()]
    steps += [(fault.at_ms, describe(fault)) for fault in plan.faults]
    steps.append((plan.heal_ms, f"{plan.heal_ms / 1000:.3f} s: all faults are healed"))
    return [text for _, text in sorted(steps, key=lambda step: step[0])]


def check(plan: Plan) -> None:
    """Raise ``BadPlanError`` if a plan names an unknown server or client, or contains an invalid request."""
    for problem in find_site_problems(plan.setup or Setup(), plan.clients or (), plan.faults):
        raise BadPlanError(problem)
    _check_server_names(plan)
    _check_client_names(plan)
    _check_cross_field_limits(plan)
    for action in plan.clients or ():
        _check_request_recordable(action)


def _check_cross_field_limits(plan: Plan) -> None:
    """Enforce the limits that depend on more than one field."""
    for fault in plan.faults:
        if isinstance(fault, StepDown) and fault.lasting_ms > REPEATS_MAX * max(1, fault.every_ms):
            problem = f"repeats more than {REPEATS_MAX:,} times; raise every_ms or lower lasting_ms"
            raise BadPlanError(f"`step_down` at {fault.at_ms} ms {problem}")
    for action in plan.clients or ():
        if isinstance(action, DeleteMessages) and action.first + (action.count - 1) * action.step > INT64_MAX:
            raise BadPlanError(f"`delete_messages` at {action.at_ms} ms goes beyond sequence {INT64_MAX}")


def _check_server_names(plan: Plan) -> None:
    setup = plan.setup or Setup()
    servers = (*plan.server_names, *setup.leaf_node_names, *list_places(setup.sites))
    known = {LEADER, *servers}
    for fault in plan.faults:
        for target in targets(fault):
            if target not in known:
                there = ", ".join(servers)
                raise BadPlanError(
                    f"the fault at {fault.at_ms} ms names the unknown server {target!r}; choose from {there}"
                )
        if isinstance(fault, Reshape) and LEADER in fault.members:
            raise BadPlanError(f"the fault at {fault.at_ms} ms must list its members by name, not as {LEADER!r}")


def _check_client_names(plan: Plan) -> None:
    actions = plan.clients or ()
    clients = client_names(actions)
    taken = {ADMINISTRATOR, *plan.server_names, *(plan.setup or Setup()).leaf_node_names} & {*clients}
    if taken:
        raise BadPlanError(f"no client can be called {min(taken)!r}: a server or the administrator has that name")
    named = [("fault", fault.at_ms, client) for fault in plan.faults for client in fault.named_clients()]
    named += [("crash", action.at_ms, action.client) for action in actions if isinstance(action, Crash)]
    for what, at_ms, client in named:
        if client not in clients:
            there = f"choose from {', '.join(clients)}" if clients else "the plan has no clients"
            raise BadPlanError(f"the {what} at {at_ms} ms names the unknown client {client!r}; {there}")


def _check_request_recordable(action: Action) -> None:
    """Raise ``BadPlanError`` if an action's request cannot be recorded in a history."""
    try:
        match action:
            case AddStream() | Update() | Send() | Converse():
                parse_recorded_stream_config(msgspec.json.encode(action.config))
            case AddConsumer() | UpdateConsumer():
                msgspec.convert(action.config, ConsumerTerms)
            case Ask():
                subject, body = f"$JS.API.{action.request}", msgspec.json.encode(action.body)
                if history_record_for_request(0, ADMINISTRATOR, 0, subject, body) is None:
                    raise BadPlanError(
                        f"`ask` at {action.at_ms} ms needs a request that changes something, not {action.request!r}"
                    )
            case _:
                pass
    except msgspec.ValidationError as error:
        raise BadPlanError(
            f"the request at {action.at_ms} ms is invalid: {format_validation_error(error, patterns=PATTERNS)}"
        ) from error
    except (ValueError, IndexError) as error:
        example = "a complete API subject such as STREAM.PURGE.ORDERS"
        raise BadPlanError(f"the request at {action.at_ms} ms is invalid: expected {example}") from error


def _put_time_first_and_drop_empty(step: dict[str, object]) -> dict[str, object]:
    """Return a fault or action with its start time as the first field, and without empty fields."""
    said = {name: value for name, value in step.items() if value or name not in _SELDOM_DONE}
    if step.get("do") in ("update", "update_consumer") and not said["config"]:
        return {"at_ms": step["at_ms"]} | said  # `config` is required, even if it is empty
    return {"at_ms": step["at_ms"]} | {name: value for name, value in said.items() if value not in ("", [], (), {})}
