"""Writes a Python script that plays a plan on real servers and looks for one harm, without refjs."""

import ast
import re
from collections.abc import Iterator, Mapping
from importlib.resources import files
from typing import Final

from refjs.core.types.peer_id import peer_id
from refjs.core.types.units import MILLISECOND, SECOND
from sim import faults as f
from sim.checkers.evidence import collect
from sim.checkers.expectations import may_remove_without_purge
from sim.clients.workload import stream_config_of
from sim.histories.history import History
from sim.histories.records import Marked
from sim.plans import actions as a
from sim.plans.plan import Plan
from sim.real.harms import HARM_TYPES, Harm
from sim.real.playable import with_allow_direct
from sim.world.setup import Setup

REPRODUCED: Final = 3
"""The exit code of a script that has reproduced its failure."""
OMITTED: Final = "# Omitted"
_HEADER: Final = '''"""{sentence}

Usage: python3 SCRIPT ['nats-server -c {{config}}'{upgrade}]

The script needs Python 3.11 or newer, and uses only loopback. It makes up to five attempts of {seconds:.0f} s each, or
as many as the environment variable ATTEMPTS says. The exit code is 1 if the failure occurred, 0 if it did not, and 3
if the steps could not be played.
"""'''
_RANDOM_NAMES: Final = re.compile(r"(?<=/[SC]-R\d[FM]-)\w+|(?<=/snap\.).*")


class NotScriptableError(Exception):
    """A script cannot play the plan or check the harm. The error message is a clause that gives the reason."""


def generate_reproduction_script(plan: Plan, history: History, harm: Harm, config: Mapping[str, object]) -> str:
    """Return a script for a run that showed ``harm``. ``config`` holds the settings that all servers shared."""
    setup, actions, check = plan.setup or Setup(), with_allow_direct(plan.clients or ()), HARM_TYPES[harm.name].check
    streams = [each.stream for each in actions if isinstance(each, a.AddStream)]
    if not check:
        raise NotScriptableError("scripts cannot check for this harm")
    if setup.servers == 1 or setup.tags or not streams:
        raise NotScriptableError("scripts need a cluster without tags, and a stream")
    planned = [*actions, *(each for each in plan.faults if each.at_ms < plan.heal_ms)]
    steps = [step for each in planned for step in _step_to_script_lines(each, plan, history)]
    calls = [f"    {line}" for _, line in sorted(steps, key=lambda step: step[0])]
    evidence = collect(history)
    values = {
        "SERVERS": list(setup.server_names),
        "CONFIG": config,
        "STREAM": streams[0],
        "LATENCY": setup.latency_ns / SECOND,
        "MAY_REMOVE": [name for name in streams if may_remove_without_purge(evidence, name)],
    }
    schedule = "\n".join(["def schedule_steps() -> None:", '    """The steps, with their times in seconds."""', *calls])
    last_line = f"reproduce(schedule_steps, {plan.end_ms / 1000}, {check})"
    imports, variables, functions = _collect_definitions_used_by_main(f"{schedule}\n{last_line}", values)
    has_upgrade = any(isinstance(each, f.Upgrade) for each in plan.faults)
    upgrade = " 'UPGRADED-SERVER -c {config}'" if has_upgrade else ""
    header = _HEADER.format(sentence=harm.sentence, upgrade=upgrade, seconds=plan.end_ms / 1000)
    parts = [f"{header}\n\n" + "\n".join(imports), schedule, "\n".join(variables), *functions, last_line]
    return "\n\n\n".join(parts) + "\n"


def _step_to_script_lines(step: a.Action | f.Fault, plan: Plan, history: History) -> list[tuple[int, str]]:
    """Return the time and the text of each line. A step that scripts lack becomes a comment, without users' text."""
    try:
        if not isinstance(step, f.Fault):
            return [(step.at_ms, f"at({step.at_ms / 1000}, {_action_to_script_call(step)})")]
        return [(at_ms, f"at({at_ms / 1000}, {call})") for at_ms, call in _fault_to_script_calls(step, plan, history)]
    except NotScriptableError as error:
        return [(step.at_ms, f"{OMITTED} at {step.at_ms / 1000} s: {error}.")]


def _collect_definitions_used_by_main(
    main: str, values: Mapping[str, object]
) -> tuple[list[str], list[str], list[str]]:
    """Return the imports, variables and functions that ``main`` uses, directly or indirectly."""
    parts: list[tuple[set[str], ast.stmt, str]] = []
    for name in ("script_parts.py", "nats_routes.py"):
        source = files("sim.real").joinpath(name).read_text("utf-8")
        for node in ast.parse(source).body:
            first = min(each.lineno for each in (node, *getattr(node, "decorator_list", ())))
            names, text = _defined_names(node), "\n".join(source.splitlines()[first - 1 : node.end_lineno])
            parts.append((names, node, next((f"{each} = {values[each]!r}" for each in names & values.keys()), text)))
    used = _used_names(ast.parse(main))
    while more := {name for names, node, _ in parts if names & used for name in _used_names(node)} - used:
        used |= more
    imports, variables, functions = (
        [text for names, node, text in parts if names & used and isinstance(node, kinds)]
        for kinds in (
            (ast.Import, ast.ImportFrom),
            (ast.Assign, ast.AnnAssign),
            (ast.FunctionDef, ast.AsyncFunctionDef),
        )
    )
    return imports, variables, functions


def _defined_names(node: ast.stmt) -> set[str]:
    match node:
        case ast.FunctionDef() | ast.AsyncFunctionDef():
            return {node.name}
        case ast.ImportFrom(module="sim.real.nats_routes"):
            return set()
        case ast.Import() | ast.ImportFrom():
            return {each.name for each in node.names}
        case _:
            return {each.id for each in ast.walk(node) if isinstance(each, ast.Name) and type(each.ctx) is ast.Store}


def _used_names(node: ast.AST) -> set[str]:
    return {each.id for each in ast.walk(node) if isinstance(each, ast.Name)}


def _format_call(function: str, *arguments: object, **options: object) -> str:
    return f"{function}({', '.join([*map(repr, arguments), *(f'{k}={v!r}' for k, v in options.items())])})"


def _action_to_script_call(action: a.Action) -> str:
    match action:
        case a.AddStream():
            return _format_call("create", action.stream, stream_config_of(action))
        case a.AddConsumer():
            if action.config.keys() & {"deliver_subject", "priority_groups", "filter_subject", "deliver_policy"}:
                raise NotScriptableError("scripts can use only plain pull consumers that deliver every message")
            config = {"durable_name": action.consumer, "ack_policy": "explicit"} | action.config
            return _format_call("create", f"{action.stream}.{action.consumer}", config)
        case a.Publish() | a.Burst() | a.Contend() | a.KeyValue():
            return _writer_to_script_call(action)
        case a.Pull() | a.Work():
            name = f"{action.stream}.{action.consumer}"
            return _format_call("consume", name, batch=action.batch, work=action.work_ms / 1000)
        case a.Scale():
            return _format_call("scale", action.stream, action.replicas)
        case a.Delete():
            return _format_call("delete", f"{action.stream}.{action.consumer}".rstrip("."))
        case a.Purge():
            body = {"filter": action.subject, "keep": action.keep, "seq": action.seq}
            return _format_call("purge", action.stream, {k: v for k, v in body.items() if v})
        case a.DeleteMessages():
            sequences = range(action.first, action.first + action.count * action.step, action.step)
            return _format_call("delete_messages", action.stream, sequences)
        case a.RemovePeer():
            return _format_call("api", f"STREAM.PEER.REMOVE.{action.stream}", {"peer": action.server}, tries=30)
        case _:
            raise NotScriptableError(f"scripts cannot play the action `{action.__struct_config__.tag}`")


def _writer_to_script_call(action: a.Publish | a.Burst | a.Contend | a.KeyValue) -> str:
    pace, prefix = {"count": action.count, "every": action.every_ms / 1000}, action.stream.lower()
    if isinstance(action, a.Publish):
        client, subject = "any" if action.ids is a.Ids.SHARED else action.client, action.subject or f"{prefix}.new"
        ids = action.ids is not a.Ids.NONE
        repeat_one_in = action.again_one_in if ids else 0
        return _format_call("publish", client, subject, **pace, ids=ids, repeat_one_in=repeat_one_in)
    if isinstance(action, a.Burst):
        shape = {"size": action.size, "atomic": action.atomic}
        return _format_call("publish_bursts", action.client, f"{prefix}.burst", **pace, **shape)
    purges = isinstance(action, a.KeyValue)
    return _format_call("compare_and_set", action.client, action.stream, **pace, keys=action.keys, purges=purges)


def _fault_to_script_calls(fault: f.Fault, plan: Plan, history: History) -> Iterator[tuple[int, str]]:
    """Yield the time in milliseconds and the call of each step of a fault."""
    at, seconds = fault.at_ms, min(fault.lasting_ms, plan.heal_ms - fault.at_ms) / 1000
    match fault:
        case f.Kill() | f.Pause(deaf=False):
            yield at, _format_call(str(fault.__struct_config__.tag), fault.target, seconds=seconds)
        case f.LameDuck():
            yield (
                at,
                _format_call("lame_duck", fault.target, seconds=seconds, grace=min(seconds, fault.grace_ms / 1000)),
            )
        case f.LostDisk():
            yield at, f"kill({fault.target!r}, seconds={seconds}, meanwhile=erase_store)"
        case f.BitFlips():
            flips = _list_bit_flips(fault, history)
            yield at, f"kill({fault.target!r}, seconds={seconds}, meanwhile=lambda name: flip_bits({flips!r}, name))"
        case f.Partition(clients=False):
            ways = {name: False for name, passes in (("inbound", fault.hears), ("outbound", fault.heard)) if passes}
            yield at, _format_call("partition", " ".join(fault.isolated), seconds=seconds, **ways)
        case f.RollingRestart() | f.Upgrade():
            more = ", meanwhile=upgraded.add" if isinstance(fault, f.Upgrade) else ""
            for number, target in enumerate(fault.targets):
                start = at + number * fault.lasting_ms // len(fault.targets)
                yield start, f"kill({target!r}, seconds={fault.down_ms / 1000}{more})"
        case f.Ambush():
            blow, window = f"lambda name: {fault.blow}(name, {fault.down_ms / 1000})", (at / 1000, at / 1000 + seconds)
            options = f"times={fault.times}, skip={fault.skip}, delay={fault.late_ms / 1000}"
            yield 0, f"ambush('{fault.cue}', {blow}, '{fault.victim}', ({window[0]:g}, {window[1]:g}), {options})"
        case _:
            yield from _operator_fault_to_calls(fault, plan)


def _operator_fault_to_calls(fault: f.Fault, plan: Plan) -> Iterator[tuple[int, str]]:
    at, end = fault.at_ms, min(fault.at_ms + fault.lasting_ms, plan.heal_ms)
    joining = plan.server_names[(plan.setup or Setup()).servers :]
    match fault:
        case f.StepDown():
            for each in range(at, max(at + 1, end), max(1, fault.every_ms)):
                yield each, "api(f'STREAM.LEADER.STEPDOWN.{STREAM}')"
        case f.HandOver():
            yield at, _format_call("api", fault.request(), {"placement": {"preferred": fault.to}} if fault.to else None)
        case f.Move():
            yield at, _format_call("move", fault.stream, fault.target)
            if fault.cancel:
                yield end, _format_call("api", f"ACCOUNT.STREAM.CANCEL_MOVE.$G.{fault.stream}")
        case f.Grow() if len(joining) == 1:
            yield at, _format_call("add_server", *joining)
        case f.Replace() if len(joining) == 1 and fault.target != f.LEADER:
            yield at, f"kill({fault.target!r}, seconds=0, meanwhile=SERVERS.remove)"
            body = {"peer": fault.target, "peer_id": peer_id(fault.target)}
            yield at + fault.remove_ms, _format_call("api", "SERVER.REMOVE", body, tries=200)
            yield end, _format_call("add_server", *joining)
        case _:
            raise NotScriptableError(f"scripts cannot play this `{fault.__struct_config__.tag}` fault")


def _list_bit_flips(fault: f.BitFlips, history: History) -> list[tuple[str, int, int]]:
    """Return the flips that a fault made, with a wildcard for each part of a file name that differs between runs."""
    return [
        (_RANDOM_NAMES.sub("*", change.name), offset - change.size if fault.last else offset, mask)
        for mark in history.of(Marked)
        if mark.at == fault.at_ms * MILLISECOND and fault.target in (f.LEADER, mark.server)
        for change in mark.files
        for offset, mask in change.flips
    ]
