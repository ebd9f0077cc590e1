"""A running server replaces an index page whose copies are both damaged, whichever operation needs it first."""

import json
from typing import Final

import pytest

from refjs.core.types.units import SECOND
from tests.core.storage.failing_reads import Rig
from tests.core.storage.model import judge

pytestmark = pytest.mark.req("STR-SEQ-004")

_CONFIG: Final = {"name": "S", "subjects": ["s"], "allow_direct": True}
_REQUESTS: Final[dict[str, tuple[str, dict[str, object]]]] = {
    "get": ("STREAM.MSG.GET.S", {"seq": 5}),
    "direct get": ("DIRECT.GET.S", {"seq": 5}),
    "batch get": ("DIRECT.GET.S", {"seq": 1, "batch": 9}),
    "info": ("STREAM.INFO.S", {"deleted_details": True, "subjects_filter": ">"}),
    "pull": ("CONSUMER.MSG.NEXT.S.C", {"batch": 3}),
    "consumer": (
        "CONSUMER.CREATE.S.D",
        {"stream_name": "S", "config": {"name": "D", "deliver_policy": "by_start_sequence", "opt_start_seq": 5}},
    ),
    "delete": ("STREAM.MSG.DELETE.S", {"seq": 1, "no_erase": True}),
    "secure delete": ("STREAM.MSG.DELETE.S", {"seq": 1}),
    "purge": ("STREAM.PURGE.S", {"keep": 11}),
    "update": ("STREAM.UPDATE.S", {**_CONFIG, "max_msgs": 12}),
    "backup": ("STREAM.SNAPSHOT.S", {"deliver_subject": "backup"}),
    "mirror": ("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "S"}}),
    "publish": ("", {}),
}
_LAYOUTS: Final = [
    pytest.param(1, 1, id="standalone"),
    pytest.param(3, 1, id="one replica", marks=pytest.mark.long),
    pytest.param(3, 3, id="three replicas", marks=pytest.mark.long),
]


def damage_index(rig: Rig, name: str) -> None:
    """Evict the index pages of a server from memory, and flip the bytes of all their copies."""
    store, drive = rig.servers.hosts()[name].replica.stream.store, rig.servers.drives[name]
    assert store.pages is not None
    while store.pages._loaded:
        store.pages._unload_page(store.pages._loaded.popitem()[1])
    segments = judge._bodies_of(store).segments
    segments.flush()
    (places,) = judge.page_places(rig.servers, name)
    for place in places:
        drive.overwrite(
            place.file, place.at, bytes(each ^ 0xFF for each in drive.read(place.file)[place.at : place.end])
        )
    segments._clear_caches()


@pytest.mark.parametrize(("size", "replicas"), _LAYOUTS)
@pytest.mark.parametrize("operation", _REQUESTS)
def test_damaged_index_page_is_replaced_without_a_restart(operation: str, size: int, replicas: int) -> None:
    """The operation may fail. No message is lost, except for the first one, which some operations remove."""
    rig = Rig(size, replicas, max_msgs=13 if operation == "update" else 12)
    leader, (endpoint, body) = rig.servers.serving(), _REQUESTS[operation]
    damage_index(rig, leader)
    client = rig.connect()
    client.sub("backup")
    body = {**body, "num_replicas": replicas, "max_msgs": 11} if operation == "update" else body
    client.request(f"$JS.API.{endpoint}" if endpoint else "s", json.dumps(body).encode(), timeout=SECOND)
    rig.servers.run(10 * SECOND)
    rig.connect().api("STREAM.MSG.GET.S", {"seq": 5}, timeout=SECOND)  # Some operations need no page.
    rig.servers.run(10 * SECOND)

    client = rig.connect()
    assert all("message" in client.api("STREAM.MSG.GET.S", {"seq": seq}) for seq in range(2, 13))
    assert rig.servers.health(leader) == (200, "")
    assert [line for who, line in rig.servers.lines if who == leader and "an index page is lost" in line.text]
