"""The scenarios of the client suite, which are the product of workloads and faults, as in ``consume/restart``."""

import tomllib
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from functools import cache
from importlib.resources import files
from typing import Any, Final, Literal, NamedTuple, final

import msgspec

from refjs.conform.command import UsageError
from refjs.conform.levels import Level
from refjs.control.actions import Action
from refjs.control.rules import Rule, parse_rule
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND
from refjs.support.durations import nanoseconds

Asset = Literal["stream", "pull", "pinned", "push", "bucket", "history", "objects"]

HEALTHY: Final = "none"
"""The name of the fault that does nothing."""
_LOSING_ACTIONS: Final = (Action.DROP, Action.DELAY, Action.DUPLICATE, Action.CUT, Action.DISCONNECT)
_OPERATOR_STEPS: Final = {
    "kill": "the server is killed, and starts again after {seconds:g} s",
    "hand_over": "the leaders hand over",
    "hand_over_consumers": "the consumers' leaders hand over",
    "delete_consumers": "all consumers are deleted",
    "unpin": "the client is unpinned",
    "wait": "{seconds:g} s pass",
    "update_consumer": "the consumer is updated with {config}",
}


class SuiteError(UsageError):
    """The suite cannot run. The error message is one sentence."""


@final
class FaultStep(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What the suite does at once. ``action`` is that of a rule for whole connections, or one of an operator."""

    action: str
    duration: str = "0"
    text: str = ""
    config: dict[str, int] = {}

    @property
    def seconds(self) -> float:
        """How long the step lasts."""
        return nanoseconds(self.duration) / SECOND

    def as_rule(self) -> Rule | None:
        """Return the rule for the client's connections, or None for the step of an operator."""
        if self.action in _OPERATOR_STEPS:
            return None
        return Rule(Action(self.action), duration=nanoseconds(self.duration), text=self.text)

    def describe_effect(self) -> str:
        """Return the step's line in a transcript."""
        if rule := self.as_rule():
            return rule.describe_effect()
        return _OPERATOR_STEPS[self.action].format(seconds=self.seconds, config=self.config)


@final
class Fault(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An entry of ``faults.toml``."""

    arises: str
    rules: tuple[Rule, ...] = ()
    steps: tuple[FaultStep, ...] = ()
    permanent: bool = False
    servers: int = 1
    hidden: bool = False
    cause: str = ""
    assets: tuple[Asset, ...] = ()

    @property
    def seconds(self) -> float:
        """How long the fault lasts."""
        of_rules = sum(each.duration + each.lasting for each in self.rules) / SECOND
        return of_rules + sum(each.seconds for each in self.steps)


@final
class Step(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A step of a workload: the instruction ``op`` for the driver, or the suite's own action ``do``."""

    op: str = ""
    fields: dict[str, str | int | bool] = {}
    expect: Literal[
        "", "any", "done", "later", "stored", "all_stored", "received", "drained", "value", "values", "names", "count",
        "streams", "consumers", "conflict", "chunks", "object", "acked", "applied",
    ] = ""  # fmt: skip
    do: str = ""
    count: int = 0
    size: int = 0


@final
class Workload(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An entry of ``workloads.toml``. ``advice`` names the ADR that describes the feature."""

    title: str
    level: Level
    asset: Asset
    steps: tuple[Step, ...]
    faults: tuple[str, ...]
    advice: str = ""
    exact: bool = False

    @property
    def receives_core_messages(self) -> bool:
        """Whether the application reads a core subscription, to which nothing is ever sent again."""
        return any(step.do == "await_subscription" for step in self.steps)


@cache
def read_faults() -> dict[str, Fault]:
    """Return the faults by name."""
    entries = _load_toml_resource("faults.toml")
    for entry in entries.values():
        entry["rules"] = [parse_rule(each) for each in entry.get("rules", ())]
    return msgspec.convert(entries, dict[str, Fault])


@cache
def read_workloads() -> dict[str, Workload]:
    """Return the workloads by name."""
    entries = _load_toml_resource("workloads.toml")
    for name, own in entries.items():
        fields, base = own.pop("fields", {}), entries.get(own.pop("like", ""), {})
        entry = entries[name] = base | own
        entry["steps"] = [
            step | {"fields": step.get("fields", {}) | fields.get(step.get("op"), {})} for step in entry["steps"]
        ]
    return msgspec.convert(entries, dict[str, Workload])


def _load_toml_resource(name: str) -> dict[str, Any]:
    return tomllib.loads(files("refjs.conform.client").joinpath(name).read_text("utf-8"))


class Scenario(NamedTuple):
    """A workload and its faults, by name."""

    workload_name: str
    fault_names: tuple[str, ...]

    @property
    def name(self) -> str:
        """The name for ``--scenario`` and for baselines."""
        return f"{self.workload_name}/{'+'.join(self.fault_names)}"

    @property
    def workload(self) -> Workload:
        """What the application does."""
        return read_workloads()[self.workload_name]

    @property
    def faults(self) -> list[Fault]:
        """What goes wrong."""
        return [read_faults()[name] for name in self.fault_names]

    @property
    def title(self) -> str:
        """The workload, and how its faults arise in production."""
        title = self.workload.title
        return " ".join([f"{title[0].upper()}{title[1:]}.", *(each.arises for each in self.faults)])

    @property
    def rules(self) -> list[Rule]:
        """The rules of all faults."""
        return [rule for fault in self.faults for rule in fault.rules]

    @property
    def steps(self) -> list[FaultStep]:
        """The steps of all faults."""
        return [step for fault in self.faults for step in fault.steps]

    @property
    def effects(self) -> list[Rule | FaultStep]:
        """Everything that the faults do."""
        return [*self.rules, *self.steps]

    @property
    def healthy(self) -> Scenario:
        """The same workload without a fault, which is the control."""
        return Scenario(self.workload_name, (HEALTHY,))

    @property
    def is_default(self) -> bool:
        """Whether a run without ``--scenario`` plays the workload with each of these faults."""
        return {*self.fault_names} <= {HEALTHY, *self.workload.faults}

    def find_obstacle(self) -> str:
        """Return why no library could be judged in this scenario, or an empty string."""
        workload = self.workload
        if any(each.assets and workload.asset not in each.assets for each in self.faults):
            return "the fault concerns a consumer or a bucket that the workload does not have"
        for each in self.rules:
            is_delivery = each.on == "message" or "delivery" in each.on
            if workload.receives_core_messages and is_delivery and each.action in _LOSING_ACTIONS:
                return "core NATS promises no delivery under this fault"
            if workload.level is Level.CORE and each.error:
                return "core NATS does not interpret JetStream's errors"
        return ""


def list_all_scenarios() -> list[Scenario]:
    """Return each workload with each fault under which it can be judged."""
    product = (Scenario(workload, (fault,)) for workload in read_workloads() for fault in read_faults())
    return [each for each in product if not each.find_obstacle()]


def select_scenarios(patterns: Sequence[str]) -> list[Scenario]:
    """Return the scenarios that match any pattern, or else the default ones. A name can combine faults with ``+``."""
    product = list_all_scenarios()
    chosen = [] if patterns else [each for each in product if each.is_default]
    for pattern in patterns:
        workload, _, faults = pattern.partition("/")
        if workload in read_workloads() and {*faults.split("+")} <= read_faults().keys():
            chosen.append(Scenario(workload, tuple(faults.split("+"))))
        elif found := [each for each in product if fnmatchcase(each.name, pattern) or each.workload_name == pattern]:
            chosen += found
        else:
            raise SuiteError(f"No scenario matches {pattern!r}; --list --scenario '*' shows their names.")
    return list(dict.fromkeys(chosen))


def random_multi_fault_scenarios(scenarios: Sequence[Scenario], seed: int, count: int) -> Iterator[Scenario]:
    """Yield random scenarios, each with two or three of the temporary faults that ``scenarios`` give its workload."""
    rng = Rng(seed % (1 << 64))
    usable = [each for each in scenarios if each.effects and not each.faults[0].permanent]
    if not usable:
        raise SuiteError("--random needs scenarios with temporary faults; select more scenarios.")
    for _ in range(count):
        name = usable[rng.below(len(usable))].workload_name
        faults = [each.fault_names[0] for each in usable if each.workload_name == name]
        yield Scenario(name, tuple(faults.pop(rng.below(len(faults))) for _ in faults[: 2 + rng.below(2)]))
