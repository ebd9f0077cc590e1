"""The configuration and the data with which the test cluster of each run starts."""

from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

from refjs.configuration.options import ServerOptions
from refjs.control.client import read_snapshot_file
from refjs.control.clock import TestClock, new_clock
from refjs.control.fields import ControlError
from refjs.control.hub import Hub
from refjs.control.sandbox import Sandbox
from refjs.control.server_config import apply_config
from refjs.control.snapshot_file import Snapshot, decode_snapshot_file
from refjs.control.snapshots import load_snapshot_into_sandbox
from refjs.sim_app.exec.plan import ProgramPlan
from refjs.support.bad_input import BadInputError
from refjs.support.input_files import read_text_file

_SERVERS: Final = 3


class ClusterStart(NamedTuple):
    """What the user has chosen for the cluster. ``config`` is the text of a configuration file."""

    port: int | None = None
    config: str = ""
    snapshot: Snapshot | None = None

    async def open_cluster(self, hub: Hub, plan: ProgramPlan) -> Sandbox:
        """Start the cluster for a plan. The caller must stop it."""
        options = apply_config(hub.server.options, self.config) if self.config else hub.server.options
        sandbox = await hub.open_sandbox(
            _SERVERS if self.snapshot is None else len(self.snapshot.disks),
            new_clock() if self.snapshot is None else TestClock(self.snapshot.now, frozen=True),
            seed=plan.seed % (1 << 53),
            sync_always=False,
            base=replace(options, release=plan.release),
            without=plan.without,
            first_port=self.port or 0,
        )
        try:
            if self.snapshot is None:
                sandbox.replace_clock_and_brokers(new_clock())
            else:  # Nobody would advance a frozen clock.
                load_snapshot_into_sandbox(replace(self.snapshot, frozen=False), sandbox)
        except BaseException:
            await hub.stop_sandbox(sandbox)
            raise
        return sandbox


def read_cluster_start(port: int | None, config: Path | None, snapshot: Path | None) -> ClusterStart:
    """Read and check the user's files, or raise ``BadInputError``."""
    text = "" if config is None else read_text_file(config)
    try:
        apply_config(ServerOptions(jetstream=True), text)
    except ControlError as error:
        raise BadInputError(f"{config}: {error}") from None
    try:
        saved = None if snapshot is None else decode_snapshot_file(read_snapshot_file(snapshot))
    except ControlError as error:
        raise BadInputError(f"--snapshot: {error}") from None
    return ClusterStart(port, text, saved)
