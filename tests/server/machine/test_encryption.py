"""Encryption at rest: stored data can be read only with its key, and the key can be rotated."""

import pytest

from refjs.core.storage.cipher import Keyring, NoKeys, WrongKey
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.log_line import Level
from refjs.server.machine.encryption import AES, CHACHA, Aead, ConfiguredKeys
from refjs.testing.virtual import VirtualServer
from tests.core.replica.api_requests import request
from tests.support.failing_disk import FailingDisk

SECRETS = (b"hidden", b"PAYLOAD", b"HEADER", b"DURABLE")
HEADERS = b"NATS/1.0\r\nX: HEADER\r\n\r\n"


def keys(key: str, prev_key: str = "", kind: str = CHACHA) -> ConfiguredKeys:
    return ConfiguredKeys(kind, key, prev_key)


def filled(keyring: Keyring) -> MemoryDisk:
    """Return the disk of a stopped server that has a stream with three messages and a consumer."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk, keys=keyring)
    request(server, b"$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["hidden.>"]})
    config = {"stream_name": "S", "config": {"durable_name": "DURABLE", "ack_policy": "explicit"}}
    request(server, b"$JS.API.CONSUMER.DURABLE.CREATE.S.DURABLE", config)
    client = server.connect()
    client.send(b'CONNECT {"verbose":false,"headers":true}\r\n')
    for _ in range(3):
        client.send(b"HPUB hidden.x %d %d\r\n%bPAYLOAD\r\n" % (len(HEADERS), len(HEADERS) + 7, HEADERS))
    return disk


def found(disk: MemoryDisk, keyring: Keyring) -> tuple[object, object]:
    """Start a server on ``disk``, and return the stream's message count and consumer count."""
    server = VirtualServer(disk=disk, keys=keyring)
    state = request(server, b"$JS.API.STREAM.INFO.S")["state"]
    assert isinstance(state, dict)
    message = request(server, b"$JS.API.STREAM.MSG.GET.S", {"seq": 2})["message"]
    assert isinstance(message, dict)
    assert message["data"] == "UEFZTE9BRA=="
    assert not [line for line in server.log if line.level is Level.ERROR]
    return state["messages"], state["consumer_count"]


def leaks(disk: MemoryDisk) -> list[bytes]:
    everything = b"".join(disk.read(name) for name in disk.list(""))
    return [secret for secret in SECRETS if secret in everything]


def contents(disk: MemoryDisk) -> dict[str, bytes]:
    return {name: disk.read(name) for name in disk.list("")}


@pytest.mark.req("CFG-JS-005")
@pytest.mark.parametrize("kind", [AES, CHACHA])
def test_encrypted_store_contains_no_plaintext(kind: str) -> None:
    """With a key, no file contains a subject, header, payload or consumer name. Without a key, all appear."""
    assert leaks(filled(NoKeys())) == list(SECRETS)
    disk = filled(keys("k", kind=kind))
    assert leaks(disk) == []
    assert found(disk, keys("k", kind=kind)) == (3, 1)


@pytest.mark.req("CFG-JS-005")
@pytest.mark.parametrize(
    ("before", "after", "then"),
    [
        pytest.param(keys("old"), keys("new", "old"), keys("new"), id="another key"),
        pytest.param(keys("k"), keys("k", kind=AES), keys("k", kind=AES), id="another cipher"),
        pytest.param(keys("old", kind=AES), keys("new", "old"), keys("new"), id="both"),
        pytest.param(NoKeys(), keys("k"), keys("k"), id="a first key"),
    ],
)
def test_key_change_re_encrypts_the_store(before: Keyring, after: Keyring, then: Keyring) -> None:
    """After one start with both keys, the new key alone gives access to the messages and consumers."""
    disk = filled(before)
    assert found(disk, after) == (3, 1)
    assert leaks(disk) == []
    assert found(disk, then) == (3, 1)
    if before.current not in (*then.former, then.current):
        with pytest.raises(WrongKey):
            VirtualServer(disk=disk, keys=before)


@pytest.mark.req("CFG-JS-005")
@pytest.mark.parametrize(
    ("wrong", "says"),
    [(keys("wrong"), "the configured key does not match"), (NoKeys(), "its key is not configured")],
)
def test_wrong_key_fails_startup_and_leaves_the_store_unchanged(wrong: Keyring, says: str) -> None:
    """A server with a wrong or missing key does not start, and changes no byte of the store."""
    disk = filled(keys("right"))
    before = contents(disk)
    with pytest.raises(WrongKey, match=f"the stored data is encrypted, and {says}"):
        VirtualServer(disk=disk, keys=wrong)
    assert contents(disk) == before
    assert found(disk, keys("right")) == (3, 1)


@pytest.mark.req("CFG-JS-005")
def test_stream_with_a_missing_key_is_offline_but_others_work() -> None:
    """If only one stream's key is missing, other streams are served. The stream returns when the key does."""
    disk = filled(keys("old"))
    sealed = {name: disk.read(name) for name in disk.list("streams/")}
    VirtualServer(disk=disk, keys=keys("new", "old"))
    for name in disk.list("streams/"):
        disk.remove(name)
    for name, data in sealed.items():
        disk.replace(name, data)
    server = VirtualServer(disk=disk, keys=keys("new"))
    error = request(server, b"$JS.API.STREAM.INFO.S")["error"]
    reason = "stream is offline: it needs another key or a later version"
    assert error == {"code": 500, "err_code": 10194, "description": reason}
    assert "error" not in request(server, b"$JS.API.STREAM.CREATE.T", {"name": "T"})
    assert {name: disk.read(name) for name in sealed} == sealed
    assert found(disk, keys("new", "old")) == (3, 1)


class EndError(Exception):
    """Simulates a crash of the process."""


@pytest.mark.req("CFG-JS-005")
@pytest.mark.parametrize(("before", "after"), [(keys("old"), keys("new", "old")), (NoKeys(), keys("k"))])
def test_crash_during_key_rotation_loses_no_data(before: Keyring, after: Keyring) -> None:
    """After a crash at any write of a key change, the next start has all data under the new key."""
    filled_disk = filled(before)
    ends = 0
    while True:
        disk = filled_disk.fork()
        try:
            VirtualServer(disk=FailingDisk(disk, EndError(), ends), keys=after)
        except EndError:
            assert found(disk, after) == (3, 1), ends
            assert leaks(disk) == [], ends
            ends += 1
        else:
            break
    assert ends > 5


def test_ciphertext_is_bound_to_its_location() -> None:
    """Data that was encrypted for one location cannot be decrypted as data of another."""
    cipher = Aead(AES, bytes(32))
    sealed = cipher.seal(b"data", b"here")
    assert cipher.open(sealed, b"here") == b"data"
    with pytest.raises(WrongKey):
        cipher.open(sealed, b"there")
