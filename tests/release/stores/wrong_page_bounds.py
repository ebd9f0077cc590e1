"""Writes the sample ``wrong_bounds``, whose checkpoints have the wrong page bounds of refjs 0.3.0.

After an empty message, that version forgot which earlier segments an index page refers to. A secure delete in such a
segment then overwrote the other messages. With a checkout of 0.3.0, this command writes the sample again:
``PYTHONPATH=CHECKOUT python tests/stores/wrong_page_bounds.py tests/stores/wrong_bounds``.
"""

import json
import sys
from pathlib import Path

from refjs.types.units import SECOND
from refjs.wire import client as wire

from tests.stores.samples import api, joined, packed, told
from tests.support.cluster_net import cluster


def write(home: Path) -> None:
    """Write each server's disk as it is just before the destructive secure delete of message 4."""
    net = cluster(compact_entries=25, retain_entries=5)
    ask = joined(net)
    assert "error" not in api(ask, "STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
    # Small messages would be moved out of their segment, which would leave nothing to destroy.
    burst = [wire.pub(b"S", (b"<message %d>" % seq).ljust(4000, b".")) for seq in range(1, 6)]
    net.connect(net.elect("/S-")).send(b"".join(burst))
    ask("S", b"<message 6>", b"")
    assert api(ask, "STREAM.MSG.DELETE.S", {"seq": 6})["success"]
    ask("S", b"", b"")
    for seq in range(8, 60):  # These messages fill the Raft log, so that a checkpoint records the bounds.
        ask("S", b"<message %d>" % seq, b"")
    said = told(ask)
    net.run(5 * SECOND)
    home.mkdir(exist_ok=True)
    for name, disk in net.disks.items():
        (home / f"{name}.zip").write_bytes(packed(disk))
    (home / "told.json").write_text(json.dumps(said, separators=(",", ":")) + "\n")


if __name__ == "__main__":
    write(Path(sys.argv[1]))
