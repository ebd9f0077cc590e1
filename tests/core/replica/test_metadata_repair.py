"""A standalone server repairs its metadata log at startup, wherever the damage is (CFG-JS-011, CFG-JS-012)."""

from contextlib import suppress
from random import Random
from typing import Any, Final, final

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig
from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.cipher import Keyring, NoKeys, WrongKey
from refjs.core.storage.disk import Unreadable
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.salvage import find_intact_records
from refjs.core.storage.segments import Segments
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.server.machine.encryption import CHACHA, ConfiguredKeys
from refjs.testing.virtual import VirtualServer
from tests.support.failing_disk import FailingDisk
from tests.support.virtual_api import ask, connect

_LOG: Final = "meta.d/log"


@final
class _Store:
    """A standalone server, and a dictionary of the file streams that it must have."""

    def __init__(self, keys: Keyring | None = None, sizes: Sizes = DEFAULT_SIZES) -> None:
        self.disk = MemoryDisk()
        self.options = BrokerOptions(sizes=sizes)
        self.server = VirtualServer(self.options, disk=self.disk, keys=keys)
        self.client = connect(self.server)
        self.model: dict[str, tuple[str, list[str], int]] = {}
        """The description, the subjects and the number of messages of each stream."""
        self._changes = 0

    def ask(self, endpoint: str, body: object = None) -> Any:  # noqa: ANN401 - JSON
        self.server.advance(SECOND)
        answer = ask(self.client, endpoint, body)
        assert "error" not in answer, answer
        return answer

    def put(self, name: str, subject: str = "") -> None:
        """Create or update a stream, and publish a message to it."""
        self._changes += 1
        subjects, description = [subject or name], f"change {self._changes}"
        verb, count = ("UPDATE", self.model[name][2]) if name in self.model else ("CREATE", 0)
        self.ask(f"STREAM.{verb}.{name}", {"name": name, "subjects": subjects, "description": description})
        self.client.send(wire.pub(subjects[0].encode(), b"message"))
        self.model[name] = description, subjects, count + 1

    def delete(self, name: str) -> None:
        self.ask(f"STREAM.DELETE.{name}")
        del self.model[name]

    def restart(self) -> list[str]:
        """Restart the server, compare it with the model, and return its warnings and errors."""
        seen = len(self.server.log)
        self.server.restart()
        self.client = connect(self.server)
        listed = [each["config"] | each["state"] for each in self.ask("STREAM.LIST")["streams"]]
        found = {each["name"]: (each["description"], each["subjects"], each["messages"]) for each in listed}
        assert found == self.model
        return [line.text for line in self.server.log[seen:] if line.level in (Level.WARN, Level.ERROR)]

    def damage_entry(self, position: int) -> None:
        record = find_intact_records(self.disk.read(_LOG))[position]
        self.disk.overwrite(_LOG, record.end - 2, bytes([record.data[-1] ^ 1]))

    def read_files(self, prefix: str) -> dict[str, bytes]:
        return {name: self.disk.read(name) for name in self.disk.list(prefix)}

    def write_files(self, files: dict[str, bytes]) -> None:
        for name, data in files.items():
            self.disk.replace(name, data)


def _change(store: _Store, random: Random) -> None:
    name = random.choice("ABCDE")
    taken = [subjects[0] for other, (_, subjects, _) in store.model.items() if other != name]
    if name in store.model and random.random() < 0.4:
        store.delete(name)
    elif name not in store.model and random.random() < 0.1:
        store.ask(f"STREAM.CREATE.{name}", {"name": name, "subjects": ["memory"], "storage": "memory"})
        store.restart()
    else:  # Subjects pass from stream to stream, so an outdated configuration would overlap with another stream.
        store.put(name, random.choice([each for each in "uvwxyz" if each not in taken]))


def _damage(disk: MemoryDisk, random: Random) -> None:
    for name in disk.list(_LOG):
        data = disk.read(name)
        kind, at = random.choice(["bits", "bits", "header", "zeros", "tail", "missing"]), random.randrange(len(data))
        if kind == "missing":
            disk.remove(name)
        elif kind in ("zeros", "tail"):
            size = len(data) if kind == "tail" else random.choice([8, 512, 4096])
            disk.overwrite(name, at, bytes(min(size, len(data) - at)))
        else:
            for at in random.sample(range(32 if kind == "header" else len(data)), random.randint(1, 3)):
                disk.overwrite(name, at, bytes([data[at] ^ 1 << random.randrange(8)]))


@pytest.mark.req("CFG-JS-012")
@pytest.mark.parametrize("seeds", [range(40), pytest.param(range(40, 3000), marks=pytest.mark.slow)], ids=str)
def test_random_damage_to_a_random_history_changes_no_stream(seeds: range) -> None:
    """Every stream keeps its configuration and messages, no deleted stream returns, and the repair is final."""
    for seed in seeds:
        random = Random(seed)
        print("seed", seed)
        sizes = Sizes(metadata_log_bytes=random.choice([1_000, 1 << 20]))
        store = _Store(ConfiguredKeys(CHACHA, "k") if random.randrange(3) == 2 else NoKeys(), sizes)
        for _ in range(2):
            for _ in range(random.randint(1, 12)):
                _change(store, random)
            _damage(store.disk, random)
            store.restart()
        store.put("NEW")
        assert store.restart() == []


def _create(*names: str, keys: Keyring | None = None) -> _Store:
    store = _Store(keys)
    for name in names:
        store.put(name)
    return store


@pytest.mark.req("CFG-JS-012")
def test_a_repair_is_logged_and_keeps_the_damaged_file() -> None:
    """The log names the damage, the recovered stream and the copy. A second repair keeps a second copy."""
    store = _create("A", "B", "C")
    store.damage_entry(1)
    damaged = store.disk.read(_LOG)
    text = "\n".join(store.restart())
    assert "meta.d/log is damaged at byte" in text
    assert "'$G > B' was recovered from its own files" in text
    assert "'$G > C'" not in text
    assert "meta.d/damaged.1" in text
    store.disk.overwrite(_LOG, 0, b"?")
    store.restart()
    assert store.disk.read("meta.d/damaged.1") == damaged
    assert store.disk.read("meta.d/damaged.2").startswith(b"?")


@pytest.mark.req("CFG-JS-012")
@pytest.mark.parametrize("is_compacted", [False, True])
def test_entries_after_a_destroyed_header_are_kept(*, is_compacted: bool) -> None:
    """Only its entry can identify a stream whose own configuration is damaged too."""
    store = _Store(sizes=Sizes(metadata_log_bytes=0 if is_compacted else 1 << 20))
    store.put("A")
    store.options.sizes = DEFAULT_SIZES
    store.restart()
    store.put("B")
    store.put("C")
    store.disk.overwrite(_LOG, 0, bytes(find_intact_records(store.disk.read(_LOG))[-2].at + 30))
    [segment] = store.disk.list("streams/$G/C-")
    store.disk.replace(segment, store.disk.read(segment).replace(b"change 3", b"damaged!"))
    store.server.restart()
    assert ask(connect(store.server), "STREAM.NAMES")["streams"] == ["A", "B", "C"]


@pytest.mark.req("CFG-JS-012")
@pytest.mark.parametrize("position", [0, 1, 2], ids=["another stream", "its creation", "its successor"])
def test_files_that_outlived_their_deletion_do_not_revive_the_stream(position: int) -> None:
    """A crash can undo the removal of a deleted stream's files, but the entry that deleted the stream still counts."""
    store = _create("A", "B")
    files = store.read_files("streams/$G/B-")
    store.delete("B")
    if position == 2:
        store.put("B")
    store.write_files(files)
    store.damage_entry(-1 if position == 2 else position)
    store.restart()
    assert not files.keys() & store.read_files("streams/").keys()


@pytest.mark.req("CFG-JS-012")
@pytest.mark.parametrize("successor", ["B", "C"], ids=["same name", "same subject"])
def test_the_newer_of_two_conflicting_streams_is_recovered(successor: str) -> None:
    """The older stream keeps its files, and does not return in a later repair."""
    store = _create("B")
    files = store.read_files("streams/")
    store.delete("B")
    store.put(successor, "B")
    store.write_files(files)
    store.disk.remove(_LOG)
    assert any("newer stream" in text for text in store.restart())
    store.delete(successor)
    store.disk.remove(_LOG)
    store.restart()
    assert files.items() <= store.read_files("streams/").items()


@pytest.mark.req("CFG-JS-011")
def test_stream_of_an_unknown_account_is_recovered_once_it_is_configured() -> None:
    """The other streams are served meanwhile, and each start tries again."""
    store = _create("A", "B")
    [segment] = store.disk.list("streams/$G/B-")
    source = segment.rpartition("/")[0]
    copy = Segments(store.disk, source.replace("$G", "a_b"))
    copy.roll_segment(b"")
    for index, data, _ in Segments(store.disk, source).open().entries:
        copy.append(index, data)
    copy.flush()
    store.delete("B")
    store.disk.remove(_LOG)
    for _ in range(2):
        assert any("no configured accounts match" in text for text in store.restart())
    security = SecurityConfig(accounts=(AccountConfig("a b", jetstream=JetStreamLimits()),))
    jetstream = VirtualServer(BrokerOptions(security=security), disk=store.disk).broker.jetstream
    assert jetstream is not None
    assert sorted(each.log_label for each in jetstream.assignments()) == ["'$G > A'", "'a b > B'"]
    assert store.restart() == []


@pytest.mark.req("CFG-JS-011")
def test_a_wrong_key_stops_the_start_if_the_log_is_missing() -> None:
    """A new log under the wrong key would lock out the right key."""
    store = _create("A", keys=ConfiguredKeys(CHACHA, "right"))
    store.disk.remove(*store.disk.list(_LOG))
    before = store.read_files("")
    with pytest.raises(WrongKey):
        VirtualServer(disk=store.disk, keys=ConfiguredKeys(CHACHA, "wrong"))
    assert store.read_files("") == before
    store.restart()


@pytest.mark.req("CFG-JS-012")
def test_a_log_on_a_bad_sector_is_replaced_only_after_the_server_has_waited() -> None:
    """A file that the disk cannot read is kept as a hard link."""
    store = _create("A", "B")
    disk = FailingDisk(store.disk)
    disk.broken = _LOG
    with pytest.raises(Unreadable):
        VirtualServer(disk=disk)
    assert store.disk.list("meta.d/damaged") == []
    server = VirtualServer(BrokerOptions(replaces_unreadable_metadata=True), disk=disk)
    assert ask(connect(server), "STREAM.NAMES")["streams"] == ["A", "B"]
    assert store.disk.list("meta.d/damaged") == ["meta.d/damaged.1"]


@pytest.mark.req("CFG-JS-012")
@pytest.mark.parametrize("writes", range(6))
def test_an_interrupted_repair_is_completed_by_the_next_start(writes: int) -> None:
    """The damaged log is replaced in one step, after everything else."""
    store = _create("A", "B", "C")
    store.delete("A")
    store.damage_entry(1)
    with suppress(InterruptedError):
        VirtualServer(disk=FailingDisk(store.disk, InterruptedError(), writes))
    store.restart()
