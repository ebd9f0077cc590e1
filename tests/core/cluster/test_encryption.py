"""A cluster's stored data is readable only with its key, and remains readable after the key is changed."""

from typing import Final

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.storage.cipher import Keyring, NoKeys, WrongKey
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from refjs.server.machine.encryption import AES, CHACHA, ConfiguredKeys
from tests.support.cluster_net import ClusterNet, cluster
from tests.support.failing_disk import FailingDisk

SECRETS: Final = (b"hidden", b"PAYLOAD", b"HEADER", b"DURABLE", b"ACCOUNT")
SECURITY: Final = SecurityConfig(
    accounts=(
        AccountConfig("ACCOUNT", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits()),
        AccountConfig("$SYS", users=(UserConfig("s", "s"),)),
    )
)
MESSAGES: Final = 30


def keys(key: str, prev_key: str = "", kind: str = CHACHA) -> ConfiguredKeys:
    return ConfiguredKeys(kind, key, prev_key)


def filled(keyring: Keyring, compact_entries: int) -> ClusterNet:
    """Return a cluster with messages and consumers, stored in snapshots if ``compact_entries`` is small."""
    net = cluster(keys=keyring, security=SECURITY, compact_entries=compact_entries)
    client = net.connect("n1", "a")
    for replicas in (1, 3):
        name = f"S{replicas}"
        config = {"name": name, "subjects": [f"hidden{replicas}.>"], "num_replicas": replicas}
        client.api(f"STREAM.CREATE.{name}", config)
        consumer = {"stream_name": name, "config": {"durable_name": "DURABLE", "ack_policy": "explicit"}}
        client.api(f"CONSUMER.CREATE.{name}.DURABLE", consumer)
        for _ in range(MESSAGES):
            client.request(f"hidden{replicas}.x", b"PAYLOAD", headers.build(b"", [(b"X", b"HEADER")]))
    net.run(2 * SECOND)
    return net


def restarted(net: ClusterNet, keyring: Keyring) -> tuple[int, int]:
    """Restart all servers with ``keyring``, and return the message count of each stream."""
    net.keys = keyring
    for name in net.names:
        if name in net.nodes:
            net.kill(name)
    for name in net.names:
        net.start(name)
    net.elect()
    net.elect("/S1-")
    net.elect("/S3-")
    net.run(SECOND)
    client = net.connect("n2", "a")
    assert client.api("CONSUMER.NAMES.S3")["consumers"] == ["DURABLE"]
    return tuple(client.api(f"STREAM.INFO.S{replicas}")["state"]["messages"] for replicas in (1, 3))


def leaks(net: ClusterNet) -> list[bytes]:
    everything = b"".join(disk.read(name) for disk in net.disks.values() for name in disk.list(""))
    return [secret for secret in SECRETS if secret in everything]


def contents(disk: MemoryDisk) -> dict[str, bytes]:
    return {name: disk.read(name) for name in disk.list("")}


@pytest.mark.req("CFG-JS-005")
@pytest.mark.parametrize("kind", [AES, CHACHA])
@pytest.mark.parametrize("compact_entries", [10_000, 5])
def test_encrypted_store_has_no_plaintext_in_any_file(kind: str, compact_entries: int) -> None:
    """With a key, no log or snapshot contains a subject, payload or name. Without a key, all of them appear."""
    assert leaks(filled(NoKeys(), compact_entries)) == list(SECRETS)
    net = filled(keys("k", kind=kind), compact_entries)
    assert leaks(net) == []
    assert restarted(net, keys("k", kind=kind)) == (MESSAGES, MESSAGES)
    assert leaks(net) == []


@pytest.mark.req("CFG-JS-005")
@pytest.mark.parametrize("compact_entries", [10_000, 5])
@pytest.mark.parametrize(
    ("before", "after", "then"),
    [
        pytest.param(keys("old"), keys("new", "old"), keys("new"), id="another key"),
        pytest.param(keys("k"), keys("k", kind=AES), keys("k", kind=AES), id="another cipher"),
        pytest.param(NoKeys(), keys("k"), keys("k"), id="a first key"),
    ],
)
def test_key_or_cipher_change_reencrypts_the_store(
    before: Keyring, after: Keyring, then: Keyring, compact_entries: int
) -> None:
    """One start with the previous key available re-encrypts every group on a server."""
    net = filled(before, compact_entries)
    assert restarted(net, after) == (MESSAGES, MESSAGES)
    assert leaks(net) == []
    assert restarted(net, then) == (MESSAGES, MESSAGES)


@pytest.mark.req("CFG-JS-005", "STR-MDEL-001")
@pytest.mark.parametrize("before", [NoKeys(), keys("old")], ids=["a first key", "another key"])
def test_an_erased_message_does_not_prevent_a_change_of_the_key(before: Keyring) -> None:
    """The checkpoint that is re-encrypted must not refer to a message whose record has been overwritten."""
    net = filled(before, 20)
    client = net.connect("n1", "a")
    for stream in ("S1", "S3"):
        assert client.api(f"STREAM.MSG.DELETE.{stream}", {"seq": 2})["success"]
    net.run(SECOND)
    assert restarted(net, keys("new", "old")) == (MESSAGES - 1, MESSAGES - 1)
    assert leaks(net) == []
    assert restarted(net, keys("new")) == (MESSAGES - 1, MESSAGES - 1)


@pytest.mark.req("CFG-JS-005")
@pytest.mark.parametrize("wrong", [keys("wrong"), NoKeys()])
def test_a_wrong_key_is_refused_and_touches_nothing(wrong: Keyring) -> None:
    """A server with a wrong key or no key fails to start, and leaves its files unchanged."""
    net = filled(keys("right"), 10_000)
    net.kill("n1")
    before = contents(net.disks["n1"])
    net.keys = wrong
    with pytest.raises(WrongKey):
        net.start("n1")
    assert contents(net.disks["n1"]) == before
    assert restarted(net, keys("right")) == (MESSAGES, MESSAGES)


class EndError(Exception):
    """Simulates a crash of the process."""


@pytest.mark.req("CFG-JS-005")
def test_crash_during_a_key_change_loses_nothing() -> None:
    """After a crash at any write of a key change, the next start has all the data, encrypted with the new key."""
    net = filled(keys("old"), 10_000)
    net.keys = keys("new", "old")
    for name in net.names:
        net.kill(name)
    left = {name: disk.fork() for name, disk in net.disks.items()}
    ends = 0
    while True:
        net.disks = {name: disk.fork() for name, disk in left.items()}
        net.failing["n1"] = FailingDisk(net.disks["n1"], EndError(), ends)
        try:
            net.start("n1")
        except EndError:
            net.failing.clear()
            assert restarted(net, keys("new", "old")) == (MESSAGES, MESSAGES), ends
            assert leaks(net) == [], ends
            ends += 1
        else:
            break
    assert ends > 5
