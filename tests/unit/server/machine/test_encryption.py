"""What is stored can be read with its key, by nobody else, and under a new key after the old one was changed."""

from __future__ import annotations

import pytest

from refjs.server.machine.encryption import AES, CHACHA, Aead, ConfiguredKeys
from refjs.storage.cipher import Keyring, NoKeys, WrongKey
from refjs.storage.memory import MemoryDisk
from refjs.testing.virtual import VirtualServer
from refjs.types.log_line import Level
from tests.support.failing_disk import FailingDisk
from tests.unit.replica.test_damage import request

SECRETS = (b"hidden", b"PAYLOAD", b"HEADER", b"DURABLE")
HEADERS = b"NATS/1.0\r\nX: HEADER\r\n\r\n"


def keys(key: str, prev_key: str = "", kind: str = CHACHA) -> ConfiguredKeys:
    return ConfiguredKeys(kind, key, prev_key)


def filled(keyring: Keyring) -> MemoryDisk:
    """Return a disk with a stream of three messages and a consumer, as a server that ended has left it."""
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
    """Start a server on ``disk``; return how many messages and consumers the stream has there."""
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
def test_nothing_stands_in_any_file_as_it_is(kind: str) -> None:
    """With a key no file has a subject, a header, a payload or a consumer's name; without one all of them do."""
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
def test_a_changed_key_encrypts_anew(before: Keyring, after: Keyring, then: Keyring) -> None:
    """One start with the old key at hand is enough: messages and consumers are there with the new one alone."""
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
def test_a_wrong_key_is_refused_and_touches_nothing(wrong: Keyring, says: str) -> None:
    """A server with another key, or none, does not start on the store, and leaves every byte as it was."""
    disk = filled(keys("right"))
    before = contents(disk)
    with pytest.raises(WrongKey, match=f"the stored data is encrypted, and {says}"):
        VirtualServer(disk=disk, keys=wrong)
    assert contents(disk) == before
    assert found(disk, keys("right")) == (3, 1)


@pytest.mark.req("CFG-JS-005")
def test_a_stream_under_another_key_is_offline_alone() -> None:
    """Where only a stream's files need a key that is not there, others are served, and it comes back with the key."""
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
    """The process has ended here."""


@pytest.mark.req("CFG-JS-005")
@pytest.mark.parametrize(("before", "after"), [(keys("old"), keys("new", "old")), (NoKeys(), keys("k"))])
def test_an_end_in_the_middle_of_a_change_loses_nothing(before: Keyring, after: Keyring) -> None:
    """Whichever write of a change of keys is the last one, the next start has everything, under the new key."""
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


def test_a_piece_belongs_to_its_place() -> None:
    """What was sealed for one place cannot be passed off as another's."""
    cipher = Aead(AES, bytes(32))
    sealed = cipher.seal(b"data", b"here")
    assert cipher.open(sealed, b"here") == b"data"
    with pytest.raises(WrongKey):
        cipher.open(sealed, b"there")
