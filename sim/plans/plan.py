"""A plan: everything that shapes a run, as data that a person can read, edit and run again; a seed only generates one.

It says which scenario it belongs to, what the world looks like, what clients do and what befalls the servers.  Two runs
of one plan have the same history, byte for byte.  Times are whole milliseconds since the beginning of the run.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final, final

import msgspec

from refjs.types.saved_text import as_utf8
from sim.bad_input import BadInputError
from sim.faults import LEADER, Fault, Millis, Reconfigure, Reshape, describe, targets
from sim.faults.machines import newcomers
from sim.histories.history import History
from sim.histories.records import Began, ConsumerTerms, StreamTerms
from sim.histories.requests import record_of
from sim.plans import yaml_file
from sim.plans.actions import ADMINISTRATOR, Action, AddConsumer, AddStream, Ask, Crash, clients_of, describe_action
from sim.plans.yaml_file import BadYamlError
from sim.world.releases import Release
from sim.world.setup import Setup, server_name
from sim.world.topology import Shape

_HEADER: Final = (
    "# What happened in a simulated run. Again: refjs sim replay FILE; changed: refjs sim run --plan FILE\n"
)
_READING_ORDER: Final = ("scenario", "seed", "setup", "clients", "faults", "heal_ms", "end_ms", "came_to")

_SELDOM: Final = ("step_us", "profile", "quicker", "snapshot_entries", "snapshot_part", "tags")
"""What a set-up says only where there is something to say."""

_SELDOM_DONE: Final = frozenset(
    {"again_after_ms", "ignore_one_in", "last", "nak_again", "seq", "max_memory", "sync_interval_ms", "together"}
)
"""What a step says only where it is not 0."""

_CHOICES: Final = {
    "fault": yaml_file.tags(Fault),
    "do": yaml_file.tags(Action),
    "profile": tuple(Release),
    "shape": tuple(Shape),
}


@final
class CameTo(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What a run of the plan came to: a later run tells whether it came to the same."""

    verdict: str
    history: str
    """The fingerprint of the history."""
    violated: tuple[str, ...] = ()


@final
class Plan(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Two phases: faults until ``heal_ms``, when everything is mended; then quiet until ``end_ms``.

    What is left out is the scenario's: its clients, its set-up.  ``completed`` has filled that in.
    """

    heal_ms: Millis
    end_ms: Millis
    faults: tuple[Fault, ...] = ()
    clients: tuple[Action, ...] | None = None
    setup: Setup | None = None
    scenario: str = ""
    seed: int | None = None
    came_to: CameTo | None = None

    @property
    def server_names(self) -> tuple[str, ...]:
        """The servers of the beginning, and behind them those that may join."""
        servers = (self.setup or Setup()).servers + newcomers(self.faults)
        return tuple(server_name(number) for number in range(1, servers + 1))

    def tags(self) -> dict[str, tuple[str, ...]]:
        """Return the tags that servers may have at some time, for those that have any."""
        own, found = (self.setup or Setup()).tags, dict[str, tuple[str, ...]]()
        restarts = [fault for fault in self.faults if isinstance(fault, Reconfigure)]
        for name in self.server_names:
            more = [tag for fault in restarts if {name, LEADER} & {*fault.targets} for tag in fault.tags]
            found[name] = tuple(dict.fromkeys((*own.get(name, ()), *more)))
        return {name: tags for name, tags in found.items() if tags}

    def dump(self) -> str:
        """Return the plan as YAML, a line for each fault and each action."""
        return _HEADER + yaml_file.dump(self.as_data())

    def as_data(self) -> dict[str, object]:
        """Return the plan as plain data: its servers and clients, what happens, when it ends."""
        plain: dict[str, object] = msgspec.to_builtins(self)
        if isinstance(plain["setup"], dict):
            plain["setup"] = {name: value for name, value in plain["setup"].items() if value or name not in _SELDOM}
        ordered = {name: plain[name] for name in _READING_ORDER if plain[name] not in (None, "")}
        for name in ("clients", "faults"):
            steps = ordered.get(name)
            if isinstance(steps, list | tuple):
                ordered[name] = [_time_first(step) for step in steps]
        return ordered


class BadPlanError(BadInputError):
    """What was given is no plan; ``str(error)`` is one sentence."""


def load_plan(path: Path) -> Plan:
    """Read a plan from a YAML file; raise ``BadPlanError`` where it is none."""
    try:
        return parse_plan(as_utf8(path.read_bytes()).decode())
    except OSError as error:
        raise BadPlanError(f"cannot read the plan {path}: {error.strerror}") from error
    except BadPlanError as error:
        raise BadPlanError(f"{path} is no plan: {error}") from error


def parse_plan(text: str) -> Plan:
    """Return the plan that ``text`` holds; raise ``BadPlanError`` where it holds none."""
    try:
        plan = yaml_file.parse(text, Plan, choices=_CHOICES)
    except BadYamlError as error:
        raise BadPlanError(str(error)) from error
    if plan.end_ms <= plan.heal_ms:
        raise BadPlanError(f"the run ends at {plan.end_ms} ms, before it has healed at {plan.heal_ms} ms")
    return plan


def plan_of(history: History) -> Plan | None:
    """Return the plan of the run that a history records; None where it was recorded elsewhere."""
    began = next(history.of(Began), None)
    if began is None or not began.plan:
        return None
    try:
        return msgspec.convert(began.plan, Plan)
    except msgspec.ValidationError as error:
        raise BadPlanError(f"the plan in the history is none for this version of refjs: {error}") from error


def in_words(plan: Plan) -> list[str]:
    """Return everything that happens in a plan, in the order of time."""
    steps = [(action.at_ms, f"{action.at_ms / 1000:.3f} s: {describe_action(action)}") for action in plan.clients or ()]
    steps += [(fault.at_ms, describe(fault)) for fault in plan.faults]
    steps.append((plan.heal_ms, f"{plan.heal_ms / 1000:.3f} s: everything is mended"))
    return [text for _, text in sorted(steps, key=lambda step: step[0])]


def check(plan: Plan) -> None:
    """Raise ``BadPlanError`` where a plan names an unknown server or client, or asks for what cannot be asked."""
    _check_servers(plan)
    _check_clients(plan)
    for action in plan.clients or ():
        _check_request(action)


def _check_servers(plan: Plan) -> None:
    servers = plan.server_names
    known = {LEADER, *servers}
    for fault in plan.faults:
        for target in targets(fault):
            if target not in known:
                there = ", ".join(servers)
                raise BadPlanError(f"the fault at {fault.at_ms} ms names the server {target!r}; there are {there}")
        if isinstance(fault, Reshape) and LEADER in fault.members:
            raise BadPlanError(f"the fault at {fault.at_ms} ms needs its members by name, not {LEADER!r}")


def _check_clients(plan: Plan) -> None:
    actions = plan.clients or ()
    clients = clients_of(actions)
    taken = {ADMINISTRATOR, *plan.server_names} & {*clients}
    if taken:
        raise BadPlanError(f"no client can be called {min(taken)!r}, for somebody else is")
    named = [("fault", fault.at_ms, client) for fault in plan.faults for client in fault.named_clients()]
    named += [("crash", action.at_ms, action.client) for action in actions if isinstance(action, Crash)]
    for what, at_ms, client in named:
        if client not in clients:
            there = ", ".join(clients) or "none"
            raise BadPlanError(f"the {what} at {at_ms} ms names the client {client!r}; there are {there}")


def _check_request(action: Action) -> None:
    """Raise ``BadPlanError`` where a history could not hold what the servers are asked for."""
    try:
        match action:
            case AddStream():
                msgspec.convert(action.config, StreamTerms)
            case AddConsumer():
                msgspec.convert(action.config, ConsumerTerms)
            case Ask():
                subject, body = f"$JS.API.{action.request}", msgspec.json.encode(action.body)
                if record_of(0, ADMINISTRATOR, 0, subject, body) is None:
                    raise BadPlanError(f"{action.request!r}, asked for at {action.at_ms} ms, changes nothing")
            case _:
                pass
    except (ValueError, IndexError) as error:
        raise BadPlanError(f"what is asked for at {action.at_ms} ms is no request: {error}") from error


def _time_first(step: dict[str, object]) -> dict[str, object]:
    """Return a step with its time first and without what is empty."""
    said = {name: value for name, value in step.items() if value or name not in _SELDOM_DONE}
    return {"at_ms": step["at_ms"]} | {name: value for name, value in said.items() if value not in ("", [], (), {})}
