"""Turns the keywords of ``Experiment`` that choose and configure the server into a ``Setup``."""

from collections.abc import Mapping
from os import PathLike
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from refjs.core.types.units import MILLISECOND
from refjs.support.bad_input import BadInputError
from refjs.support.durations import Duration
from refjs.support.release_names import NEWEST, REFJS
from sim.experiments.inputs import convert_to_ms
from sim.nats_server.builder import build_server, read_checkout_release
from sim.plans.server_config import read_server_config
from sim.whatif.nats_conf import parse_sync_interval
from sim.whatif.settings import SYNC_INTERVAL
from sim.world.setup import Setup

type PathName = str | PathLike[str]

_ONLY_OF_REFJS: Final = ("quicker", "snapshot_entries", "snapshot_part", "small_sizes", "without", "without_jetstream")


def build_setup(
    release: str,
    checkout: PathName | None,
    config: PathName | None,
    sync_interval: Duration | None,
    fields: Mapping[str, Any],
) -> tuple[Setup, tuple[str, ...]]:
    """Return the setup with the other ``fields``, and a note on the unused settings of ``config``, if there are any.

    Raises ``ValueError`` for bad input.
    """
    for name in sorted(fields.keys() & {"sites", "links", "leaf_nodes"}):
        raise ValueError(f"add the {name} with the methods site(), link() and leaf_node()")
    if "real" in fields:
        raise ValueError("an experiment always runs the real release; remove `real`")
    if checkout is not None and release:
        raise ValueError("a checkout has its own release; remove `release` or `checkout`")
    setup, notes = Setup(release=release or NEWEST, **fields), tuple[str, ...]()
    if setup.release == REFJS:
        if config is not None or setup.supercluster:
            raise ValueError("`config` and `supercluster` apply only to nats-server; choose one of its releases")
        setup = replace(setup, routes_end=fields.get("routes_end", True))
        return replace(setup, sync_interval=_choose_sync_interval(sync_interval, {}, "")), notes
    for name in (each for each in _ONLY_OF_REFJS if getattr(setup, each)):
        raise ValueError(f'`{name}` applies only to refjs; remove it, or pass release="refjs"')
    try:
        if checkout is not None:
            folder = str(Path(checkout).resolve())
            setup = replace(setup, release=read_checkout_release(folder), checkout=folder)
            build_server.cache_clear()  # A notebook outlives the edits of a checkout.
        if config is not None:
            settings, ignored = read_server_config(Path(config))
            setup = replace(setup, config=settings)
            notes = (f"these settings of {config} are not used: {', '.join(ignored)}",) if ignored else ()
        interval = _choose_sync_interval(sync_interval, setup.config, str(config))
    except BadInputError as error:
        raise ValueError(str(error)) from None
    return replace(setup, real=True, sync_interval=interval), notes


def _choose_sync_interval(given: Duration | None, config: Mapping[str, object], path: str) -> str:
    """Return the interval of the keyword, or else that of the file, or else the default of nats-server."""
    if given is None:
        block = config.get("jetstream")
        found = parse_sync_interval(block.get("sync_interval"), path) if isinstance(block, dict) else None
        interval = -(-(SYNC_INTERVAL if found is None else found) // MILLISECOND)
    else:
        interval = 0 if given == "always" else convert_to_ms("sync_interval", given)
    text = f"{interval // 1000}s" if interval % 1000 == 0 else f"{interval}ms"
    return text if interval else "always"
