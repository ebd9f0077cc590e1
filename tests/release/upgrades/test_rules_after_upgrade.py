"""The rules of 0.3.0 apply only to the entries that it wrote, and only if 0.4.0 has not replayed them."""

import pytest

from refjs.conform.traces.builder import TraceBuilder
from refjs.core.types.units import SECOND
from refjs.support.driver import EPOCH
from tests.release.upgrades.contents import read_contents
from tests.release.upgrades.judge import DEPLOYMENTS, play_without_cleanup
from tests.release.upgrades.servers import Files, Host
from tests.release.upgrades.versions import ServerLink, run_release
from tests.release.upgrades.written_traces import publish_empty_token_to_full_stream

pytestmark = [pytest.mark.needs("git"), pytest.mark.long]


def write_store_of_0_3_0(deployment: str) -> tuple[list[Files], int]:
    """Return a store whose stream holds "first" and has dropped "second", and a time after its last write."""
    servers, replicas = DEPLOYMENTS[deployment]
    with run_release("0.3.0") as release:
        link = ServerLink(release, [{} for _ in range(servers)], EPOCH, 0)
        play_without_cleanup(link, publish_empty_token_to_full_stream(), replicas)
        return link.stop(kill=False), link.now() + SECOND


def list_bodies(link: ServerLink) -> list[bytes]:
    return [value for path, value in read_contents(link, None).items() if path.endswith("/data")]


@pytest.mark.parametrize("deployment", DEPLOYMENTS)
def test_entry_after_the_upgrade_keeps_the_current_rules_after_a_kill(deployment: str) -> None:
    """The same publish that 0.3.0 dropped now replaces the stored message."""
    link, builder = ServerLink(Host(), *write_store_of_0_3_0(deployment), 0), TraceBuilder()
    assert list_bodies(link) == [b"first"]
    builder.publish("%.t.x", "third")
    play_without_cleanup(link, builder.trace(), 1)
    assert list_bodies(link) == [b"third"]
    link.start(link.stop(kill=True), link.now())
    assert list_bodies(link) == [b"third"]
    link.check_invariants()


@pytest.mark.parametrize("deployment", ["standalone", "r1"])
def test_store_that_0_4_0_has_migrated_opens_as_0_4_0_left_it(deployment: str) -> None:
    """Clients of 0.4.0 have seen the swapped message, so swapping it back would be a second change."""
    with run_release("0.4.0") as release:
        link = ServerLink(release, *write_store_of_0_3_0(deployment), 0)
        assert list_bodies(link) == [b"second"]
        store = link.stop(kill=False)
    assert list_bodies(ServerLink(Host(), store, link.now(), 0)) == [b"second"]
