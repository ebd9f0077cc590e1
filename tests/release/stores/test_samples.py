"""Stores that released versions wrote open without loss in this version, and keep working.

``version_1`` was written by commit 786e1ac, with the program in ``samples``. ``version_2`` adds incremental removals,
``version_3`` a columnar index, and ``version_4`` the messages of memory streams beside the logs of their groups.
``version_5`` has salted checksums, Raft log files as segments, compact index pages and compressed segments.
``version_7`` to ``version_10`` add only kinds of log entry, so each has two samples.

A version that changes the format adds a folder here and a line to docs/internals/storage.md. The older folders
stay.
"""

import json
import re
from pathlib import Path
from typing import Final

import pytest

from refjs.core.storage.store_format import FORMAT
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from tests.release.stores.samples import KINDS, api, joined, told
from tests.release.stores.stored_samples import SAMPLES, VERSIONS, reopened, reopened_cluster

ONE_OF_EACH_FORMAT: Final = [min(version.iterdir()) for version in VERSIONS]


@pytest.mark.parametrize(
    "home",
    [pytest.param(home, marks=pytest.mark.smoke) if home in ONE_OF_EACH_FORMAT else home for home in SAMPLES],
    ids=lambda home: f"{home.parent.name}-{home.name}",
)
def test_store_of_each_released_format_opens_without_loss(home: Path) -> None:
    """Streams, messages and consumers are unchanged, duplicates are detected, and due messages are redelivered."""
    ask = reopened(home)
    written = re.sub(r'"_nats.ver":"[^"]+"', f'"_nats.ver":"{DEFAULT.release}"', (home / "told.json").read_text())
    assert told(ask) == json.loads(written)

    again = ask("orders.1", b"", headers.build(b"", [(b"Nats-Msg-Id", b"order-39")]))
    assert again is not None
    assert json.loads(again.payload) == {"stream": "ORDERS", "seq": 40, "duplicate": True}
    new = ask("orders.1", b"new", b"")
    assert new is not None
    assert json.loads(new.payload) == {"stream": "ORDERS", "seq": 41}
    due = ask("$JS.API.CONSUMER.MSG.NEXT.WORK.worker", b"", b"")
    assert due is not None
    assert due.payload == b"job 1"
    assert "error" not in api(ask, "STREAM.PURGE.ORDERS")


@pytest.mark.req("STR-MDEL-001")
def test_secure_delete_is_safe_with_the_wrong_page_bounds_of_0_3_0() -> None:
    """Every replica keeps the other messages of the burst, which 0.3.0 destroyed, and erases the deleted one."""
    home = Path(__file__).parent / "wrong_bounds"
    net = reopened_cluster(home)
    ask, messages = joined(net), json.loads((home / "told.json").read_text())["S"][1]
    assert told(ask)["S"][1] == messages
    assert api(ask, "STREAM.MSG.DELETE.S", {"seq": 4})["success"]
    net.run(SECOND)
    for name, disk in net.disks.items():
        files = b"".join(disk.read(each) for each in disk.list(""))
        assert [seq for seq in range(1, 7) if b"<message %d>" % seq in files] == [1, 2, 3, 5]
        net.restart(name)
        net.elect("/S-")
        net.run(2 * SECOND)
        net.crown(name, "/S-")
        assert told(joined(net))["S"][1] == [each for each in messages if each["seq"] != 4]


def test_samples_exist_for_the_first_and_the_current_format() -> None:
    """Every kind of store has a sample of the first version."""
    assert [folder.name for folder in VERSIONS][:1] == ["version_1"]
    assert {path.name for path in VERSIONS[0].iterdir()} == set(KINDS)
    assert VERSIONS[-1].name == f"version_{FORMAT}"


@pytest.mark.parametrize("home", sorted(Path(__file__).with_name("version_8").iterdir()), ids=lambda home: home.name)
def test_stored_mirror_of_format_8_remembers_the_ids_that_it_copied(home: Path) -> None:
    """The sample's mirror was promoted, so it takes publishes."""
    again = reopened(home)("PROMOTED", b"", headers.build(b"", [(b"Nats-Msg-Id", b"order-39")]))
    assert again is not None
    assert json.loads(again.payload) == {"stream": "PROMOTED", "seq": 40, "duplicate": True}
