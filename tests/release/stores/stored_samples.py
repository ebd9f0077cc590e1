"""The stores that released versions wrote."""

import json
from pathlib import Path
from typing import Final

from refjs.core.types.units import SECOND
from refjs.testing.virtual import EPOCH
from tests.release.stores.samples import Ask, joined, keys_of, lone, unpacked
from tests.support.cluster_net import ClusterNet

VERSIONS: Final = sorted(Path(__file__).parent.glob("version_*"), key=lambda each: int(each.name.partition("_")[2]))
SAMPLES: Final = [home for version in VERSIONS for home in sorted(version.iterdir())]
LATER: Final = 60 * SECOND
"""Writing the samples took a few seconds of virtual time."""


def reopened(home: Path) -> Ask:
    """Start servers of this version on the disks of a sample."""
    if not (home / "n2.zip").exists():
        return lone(unpacked(home / "n1.zip"), home.name, EPOCH + LATER)
    return joined(reopened_cluster(home))


def reopened_cluster(home: Path) -> ClusterNet:
    """Start a cluster of this version on the disks of a sample, and wait until every group has a leader."""
    net = ClusterNet(keys=keys_of(home.name))
    net.run(LATER)
    for name in net.names:
        net.kill(name)
        net.disks[name] = unpacked(home / f"{name}.zip")
    for name in net.names:
        net.start(name)
    streams = json.loads((home / "told.json").read_text())
    for group in ("_meta_", *(f"/{name}-" for name in streams)):
        net.elect(group)
    net.run(2 * SECOND)
    return net
