"""The scenarios of the client suite. Each is a workload with faults, and has a name such as ``consume/restart``."""

from __future__ import annotations

import tomllib
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from functools import cache
from importlib.resources import files
from typing import Final, Literal, NamedTuple, TypeAlias, final

import msgspec

from refjs.conform.command import UsageError
from refjs.conform.levels import Level
from refjs.core.types.rng import Rng

Asset: TypeAlias = Literal["stream", "pull", "push", "bucket", "history", "objects"]
FrameKind: TypeAlias = Literal[
    "connect", "subscribe", "request", "api", "create", "publish", "pull", "flow_reply",
    "incoming", "info", "message", "reply", "created", "delivery", "last_delivery", "status", "flow_request",
]  # fmt: skip
"""The first line has the frames from the client. A frame can be of several kinds."""


_DESCRIPTIONS: Final = {
    "drop": "the frame above is lost",
    "delay": "the frame above arrives {seconds:g} s later",
    "repeat": "the frame above arrives twice",
    "split": "the frame above arrives in pieces",
    "cut": "the connection closes within the frame above",
    "strand": "this delivery and the next ones do not arrive, and the connection closes after {seconds:g} s",
    "status": "the request above is refused with the status {text}",
    "refuse": "the request above is refused with error {code}",
    "disconnect": "the connection closes",
    "silence": "the connection stays open, but carries nothing any more",
    "pause": "nothing passes for {seconds:g} s",
    "lame_duck": "the server announces lame duck mode, and closes the connection after 1 s",
    "error": "the server sends -ERR '{text}', and closes the connection",
    "restart": "the server is killed, and starts again after 2 s",
    "step_down": "the leaders step down",
    "delete_consumers": "all consumers are deleted",
    "update_consumer": "the consumer is updated with {config}",
}


class SuiteError(UsageError):
    """The suite cannot run. The error message is one sentence."""


@final
class Effect(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One part of a fault. ``faults.toml`` explains the fields."""

    do: Literal[
        "drop", "delay", "repeat", "split", "cut", "strand", "status", "refuse",
        "disconnect", "silence", "pause", "lame_duck", "error",
        "restart", "step_down", "delete_consumers", "update_consumer",
    ]  # fmt: skip
    on: FrameKind | None = None
    skip: int = 0
    times: int = 1
    seconds: float = 0
    text: str = ""
    code: int = 0
    config: dict[str, int] = {}

    def describe(self) -> str:
        """Return the effect's line in a transcript."""
        return _DESCRIPTIONS[self.do].format(**msgspec.structs.asdict(self))


@final
class Fault(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An entry of ``faults.toml``."""

    arises: str
    effects: tuple[Effect, ...]
    permanent: bool = False
    servers: int = 1


@final
class Step(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A step of a workload: the instruction ``op`` for the driver, or the suite's own action ``do``."""

    op: str = ""
    fields: dict[str, str | int | bool] = {}
    expect: Literal["", "any", "stored", "received", "drained", "value", "values", "conflict", "chunks", "object"] = ""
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


@cache
def read_faults() -> dict[str, Fault]:
    """Return the faults by name."""
    return msgspec.convert(_load_toml_resource("faults.toml"), dict[str, Fault])


@cache
def read_workloads() -> dict[str, Workload]:
    """Return the workloads by name."""
    return msgspec.convert(_load_toml_resource("workloads.toml"), dict[str, Workload])


def _load_toml_resource(name: str) -> object:
    return tomllib.loads(files("refjs.conform.clients").joinpath(name).read_text("utf-8"))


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


def select_scenarios(patterns: Sequence[str]) -> list[Scenario]:
    """Return the scenarios that match any pattern, or all. A name can also combine faults with ``+``."""
    stored = [Scenario(name, (fault,)) for name, each in read_workloads().items() for fault in each.faults]
    chosen: list[Scenario] = []
    for pattern in patterns or ["*"]:
        workload, _, faults = pattern.partition("/")
        combined = Scenario(workload, tuple(faults.split("+")))
        if all(Scenario(workload, (each,)) in stored for each in combined.fault_names):
            chosen.append(combined)
        elif found := [each for each in stored if fnmatchcase(each.name, pattern) or each.workload_name == pattern]:
            chosen += found
        else:
            raise SuiteError(f"No scenario matches {pattern!r}; --list shows their names.")
    return list(dict.fromkeys(chosen))


def random_multi_fault_scenarios(scenarios: Sequence[Scenario], seed: int, count: int) -> Iterator[Scenario]:
    """Yield random scenarios, each with two or three of the temporary faults that ``scenarios`` give its workload."""
    rng = Rng(seed % (1 << 64))
    usable = [each for each in scenarios if each.faults[0].effects and not each.faults[0].permanent]
    if not usable:
        raise SuiteError("--random needs scenarios with temporary faults; select more scenarios.")
    for _ in range(count):
        name = usable[rng.below(len(usable))].workload_name
        faults = [each.fault_names[0] for each in usable if each.workload_name == name]
        yield Scenario(name, tuple(faults.pop(rng.below(len(faults))) for _ in faults[: 2 + rng.below(2)]))
