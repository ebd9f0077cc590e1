"""Draws and plays one trace. Each trace enables a random subset of the features, which is known as swarm testing."""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import nullcontext
from random import Random
from typing import Any, Final
from unittest.mock import patch

from refjs.storage import segment_names
from refjs.types.units import MILLISECOND, SECOND
from refjs.wire import client as wire
from refjs.wire import headers
from sim.cluster.keys import Keys
from sim.cluster.small_sizes import small_sizes
from sim.world.disk import Fate
from tests.properties.storage.model import judge
from tests.properties.storage.model.contents import Contents, Message
from tests.properties.storage.model.judge import Place
from tests.properties.storage.model.servers import Servers
from tests.support.cluster_net import Client

STEPS: Final = {
    "publish": 6,
    "burst": 4,
    "batch": 2,
    "retry": 2,
    "refused": 2,
    "rollup": 1,
    "delete": 2,
    "erase": 5,
    "purge": 1,
    "consume": 1,
    "restart": 2,
    "power_failure": 2,
    "lag": 2,
    "wipe": 1,
    "full_disk": 1,
    "damage": 2,
    "damage_everywhere": 1,
    "damage_index": 1,
}
"""The kinds of step, each with its weight. ``Trace`` has a method of each name."""
OPTIONS: Final = ("empty", "large", "ids", "limits", "compression", "encryption", "small_sizes", "wrap", "interrupted")
LATER_OPTIONS: Final = ("scaled", "erase_when_full")
"""These options have their own random numbers, so that a seed from before them still gives the same steps."""
_SUBJECTS: Final = (b"s.a", b"s.b", b"s.c", b"s.d")
_NEVER: Final = 10**15
_CAPACITY: Final = 256 << 20
_DISK_FULL: Final = 10023
_DELETE_FAILED: Final = 10057
_NUMBERS: Final = 97
"""The number of segment numbers in a trace with the feature ``wrap``. Small segments need more of them."""

Change = Callable[[Contents], object]


def play(seed: int, *, only: frozenset[str] = frozenset()) -> None:
    """Play the trace of ``seed``, and raise ``AssertionError`` if it fails. ``only`` limits the features."""
    rng = Random(seed)
    features = {each for each in (*STEPS, *OPTIONS) if rng.random() < 0.6 and (each in only or not only)}
    features |= {
        each for each in LATER_OPTIONS if Random(f"{each} {seed}").random() < 0.3 and (each in only or not only)
    }
    few = _NUMBERS * (3 if "small_sizes" in features else 1)
    numbers = patch.object(segment_names, "NUMBER_MAX", few if "wrap" in features else segment_names.NUMBER_MAX)
    with small_sizes() if "small_sizes" in features else nullcontext(), numbers:
        trace = Trace(rng, features | {"publish"})
        try:
            trace.run()
        except Exception as error:
            lines = [f"{name}: {line.text}" for name, line in trace.servers.lines if "metadata leader" not in line.text]
            error.add_note("\n".join([f"seed {seed}", *trace.diary, "server logs:", *lines[-20:]]))
            raise


class Trace:
    """The servers, the model and the steps that change both."""

    def __init__(self, rng: Random, features: set[str]) -> None:
        self.rng = rng
        self.features = features
        keys = Keys()
        if "encryption" in features:
            keys.renew()
        size, self.replicas = rng.choice([(1, 1), (1, 1), (3, 3), (3, 3), (3, 3), (3, 1)])
        options = {"compact_entries": rng.choice([3, 20, 10_000]), "retain_entries": rng.choice([0, 256])}
        always, incremental = rng.random() < 0.5, rng.random() < 0.5
        options |= {"in_parts": incremental, "capacity": _CAPACITY if "full_disk" in features else -1}
        self.servers = Servers(size, rng.getrandbits(32), keys, options | {"sync_always": always})
        self.model = Contents()
        if "limits" in features:
            self.model.max_msgs, self.model.max_msgs_per_subject = rng.choice([(40, -1), (-1, 6), (60, 20)])
            self.model.discards_new = self.model.max_msgs_per_subject < 0 and rng.random() < 0.5
        self.diary = [f"{size} servers, {self.replicas} replicas, {options}, {self.model}, {sorted(features)}"]
        self.erased: set[bytes] = set()
        self.stored: dict[int, Message] = {}
        """Every message that has been stored, including the removed ones."""
        self._unproven: set[int] = set()
        """The messages that precede damage. Only the next record shows that a publish with headers was not refused."""
        self._hit: set[int] = set()
        """The messages whose records were damaged. An empty one survives for as long as its index page does."""
        self._count = 0
        self._client: Client | None = None

    def run(self) -> None:
        """Create the stream, play the steps, and check the result before and after a restart of all servers."""
        servers, model = self.servers, self.model
        if servers.is_cluster:
            servers.elect()
            servers.run(2 * SECOND)
        config = {"name": "S", "subjects": ["s.*"], "num_replicas": self.replicas, "duplicate_window": _NEVER}
        config |= {"max_msgs": model.max_msgs, "max_msgs_per_subject": model.max_msgs_per_subject}
        config |= {"allow_atomic": True, "allow_rollup_hdrs": True, "discard": "new" if model.discards_new else "old"}
        config["compression"] = "s2" if "compression" in self.features else "none"
        is_scaled = "scaled" in self.features and self.replicas > 1
        assert "error" not in servers.connect("n1").api(
            "STREAM.CREATE.S", config | {"num_replicas": 1} if is_scaled else config
        )
        servers.run(SECOND)
        if is_scaled:
            self.burst()
            assert "error" not in self.client.api("STREAM.UPDATE.S", config)
            servers.run(5 * SECOND)
            self.stored |= model.messages
        names = [each for each in STEPS if each in self.features]
        for name in self.rng.choices(names, [STEPS[each] for each in names], k=self.rng.choice([10, 30, 80])):
            self.diary.append(name)
            getattr(self, name)()
            self.stored |= self.model.messages
        self._check_all()
        judge.check_idle(servers)
        if "small_sizes" in self.features:
            judge.check_resources(servers)
        for name in list(servers.nodes):
            servers.kill(name)
        self._check_all()

    def _check_all(self) -> None:
        self._start_all()
        judge.check_contents(self.servers, self.model)
        judge.check_erased(self.servers, self.servers.names, self.erased)

    def _start_all(self) -> None:
        for name in self.servers.names:
            self.servers.drives[name].left = -1
            if name not in self.servers.nodes:
                self.servers.start(name)
        self.servers.run(10 * MILLISECOND)
        self.servers.settle()

    def _note(self, text: object) -> None:
        self.diary[-1] += f" {text}"

    # -- requests -------------------------------------------------------------------------------------------------

    @property
    def client(self) -> Client:
        """A connection to the server that serves the stream."""
        servers = self.servers
        assert servers.run_until(lambda: bool(servers.serving()), 60 * SECOND), "the stream has no leader"
        if self._client is None or self._client.closed or self._client.server != servers.serving():
            self._client = servers.connect(servers.serving())
        return self._client

    def _request(self, subject: str, payload: bytes, block: bytes, change: Change) -> Any:  # noqa: ANN401 - JSON
        """Send a request that makes ``change``, and return the reply. If the power fails first, return None."""
        servers, client, before = self.servers, self.client, self.model.copy()
        is_durable = servers.is_cluster or servers.sync_always
        is_interrupted = is_durable and "interrupted" in self.features and self.rng.random() < 0.2
        if is_interrupted:
            self._start_all()
            client, victim = self.client, self.rng.choice(list(servers.hosts()))
            servers.fate, servers.drives[victim].left = self.rng.choice(list(Fate)), self.rng.randrange(24)
            self._note(f"({victim} loses power after {servers.drives[victim].left} writes)")
        change(self.model)
        answer = client.request(subject, payload, block, timeout=2 * SECOND)
        if is_interrupted:
            servers.run(1500 * MILLISECOND)
            self._start_all()
            leader = servers.hosts()[servers.serving()]
            if answer is None and judge.matches(leader, before):
                self.model = before
            elif answer is None and "PURGE" in subject:  # A purge takes several entries, and can stop after any.
                held = judge.held_by(leader)
                self.model.messages |= {seq: each for seq, each in before.messages.items() if seq in held}
                self.model.messages = dict(sorted(self.model.messages.items()))
        assert answer is not None or is_interrupted, "the request got no reply"
        return None if answer is None else json.loads(answer.payload)

    def _api(self, endpoint: str, body: object, change: Change) -> None:
        self._note(body)
        reply = self._request(f"$JS.API.{endpoint}", json.dumps(body).encode(), b"", change)
        assert reply is None or "error" not in reply, reply

    def _new_message(self, *fields: tuple[bytes, bytes], plain: bool = False) -> Message:
        self._count += 1
        token, rng = b"<%06d>" % self._count, self.rng
        sizes = [0, 20, 200] + [3_000, 20_000] * ("large" in self.features and rng.random() < 0.2)
        payload = b"" if "empty" in self.features and rng.random() < 0.25 else token + b"." * rng.choice(sizes)
        if "ids" in self.features and not plain and rng.random() < 0.5:
            fields = (*fields, (b"Nats-Msg-Id", token))
        return Message(rng.choice(_SUBJECTS), token, payload, fields)

    def _publish(self, message: Message) -> None:
        expected = self.model.copy().publish(message)
        self._note(f"{message.token.decode()} as {expected}")
        block = headers.build(b"", list(message.headers)) if message.headers else b""
        ack = self._request(message.subject.decode(), message.payload, block, lambda model: model.publish(message))
        assert ack is None or (0 if "error" in ack else ack["seq"]) == expected, ack

    def _choose_seq(self) -> int:
        seqs = sorted(self.model.messages)
        return self.rng.choice(seqs[-6:] if self.rng.random() < 0.5 else seqs) if seqs else 0

    # -- writes ---------------------------------------------------------------------------------------------------

    def publish(self) -> None:
        self._publish(self._new_message())

    def rollup(self) -> None:
        self._publish(self._new_message((b"Nats-Rollup", self.rng.choice([b"sub", b"sub", b"all"]))))

    def retry(self) -> None:
        message = self._new_message((b"Nats-Msg-Id", b"<%06d>" % (self._count + 1)), plain=True)
        self._publish(message)
        for _ in range(self.rng.randrange(3)):
            self.publish()
        self._publish(message)

    def refused(self) -> None:
        """Publish a message with a wrong expected sequence, and then with the right one."""
        message = self._new_message()
        for offset in (7, 0):
            expected = b"Nats-Expected-Last-Sequence", b"%d" % (self.model.last_seq + offset)
            self._publish(message._replace(headers=(*message.headers, expected)))

    def burst(self) -> None:
        """Publish many messages in one socket read, and then again those that were refused."""
        client, messages = self.client, [self._new_message(plain=True) for _ in range(self.rng.choice([2, 5, 30]))]
        seqs = [self.model.publish(each) for each in messages]
        self._note(seqs)
        client.messages.clear()
        sid = client.sub("acks")
        client.send(b"".join([wire.pub(each.subject, each.payload, b"acks") for each in messages]))
        self.servers.run_until(lambda: len(client.messages) == len(messages), 2 * SECOND)
        assert [json.loads(ack)["seq"] for ack in client.take()] == seqs
        client.unsub(sid)
        if not seqs[-1]:
            self.delete()
            self._publish(messages[-1])

    def batch(self) -> None:
        count = self.rng.choice([2, 5, 12])
        if self.model.discards_new:
            return
        client, name = self.client, b"b%d" % self._count
        for number in range(1, count + 1):
            fields = [(b"Nats-Batch-Id", name), (b"Nats-Batch-Sequence", b"%d" % number)]
            message = self._new_message(*fields, *[(b"Nats-Batch-Commit", b"1")] * (number == count), plain=True)
            self.model.publish(message)
            answer = client.request(
                message.subject.decode(), message.payload, headers.build(b"", list(message.headers))
            )
            assert answer is not None
            assert number < count or json.loads(answer.payload)["seq"] == self.model.last_seq

    def delete(self) -> None:
        if seq := self._choose_seq():
            self._api("STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True}, lambda model: model.messages.pop(seq))

    def erase(self) -> None:
        if not (seq := self._choose_seq()):
            return
        token, servers = self.model.messages[seq].token, self.servers
        self._api("STREAM.MSG.DELETE.S", {"seq": seq}, lambda model: model.messages.pop(seq))
        if seq not in self.model.messages:
            self.erased.add(token)
            judge.check_erased(servers, [self.client.server], {token})
            if "power_failure" in self.features and not servers.is_cluster and self.rng.random() < 0.3:
                servers.cut_power("n1")  # A secure delete is durable even without ``sync_interval: always``.
                self._check_all()

    def purge(self) -> None:
        subject, seq = self.rng.choice([b"", *_SUBJECTS]), self._choose_seq()
        limit = self.rng.choice([{}, {"keep": self.rng.randrange(1, 9)}, {"seq": seq} if seq > 1 else {}])
        self._api(
            "STREAM.PURGE.S",
            {"filter": subject.decode(), **limit},
            lambda model: model.purge(subject, keep=limit.get("keep", 0), below=limit.get("seq", 0)),
        )

    def consume(self) -> None:
        """Read the whole stream through a new consumer, and compare it with the model."""
        assert self._read_all() == {seq: each.payload for seq, each in self.model.messages.items()}

    def _read_all(self) -> dict[int, bytes]:
        client, servers, name = self.client, self.servers, f"C{len(self.diary)}"
        config = {"name": name, "ack_policy": "none", "deliver_subject": name, "inactive_threshold": _NEVER}
        client.messages.clear()
        sid = client.sub(name)
        assert "error" not in client.api(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})
        host = servers.hosts
        assert servers.run_until(
            lambda: bool(servers.serving()) and not host()[servers.serving()].replica.consumers[name].num_pending
        )
        servers.run(10 * MILLISECOND)
        read = {int(each.reply.split(b".")[5]): each.payload for each in client.messages}
        assert list(read) == sorted(read), "the consumer received messages out of order"
        client.unsub(sid)
        assert self.client.api(f"CONSUMER.DELETE.S.{name}")["success"]
        return read

    # -- faults ---------------------------------------------------------------------------------------------------

    def _choose_servers(self) -> list[str]:
        names = list(self.servers.nodes)
        names = names if self.rng.random() < 0.4 else [self.rng.choice(names)]
        self._note(names)
        return names

    def restart(self) -> None:
        for name in self._choose_servers():
            self.servers.kill(name)
        self._check_all()

    def power_failure(self) -> None:
        servers = self.servers
        servers.fate = self.rng.choice(list(Fate))
        for name in self._choose_servers():
            if not servers.is_cluster and not servers.sync_always:  # Only fsynced messages are promised to survive.
                servers.drives[name].sync_now()
            servers.cut_power(name)
        self._check_all()

    def lag(self) -> None:
        """Stop a follower, which stays down until a later step starts all servers."""
        if self.replicas > 1:
            self._check_all()
            self.servers.kill(self.rng.choice([each for each in self.servers.names if each != self.client.server]))

    def wipe(self) -> None:
        if self.replicas > 1:
            self._check_all()
            name = self.rng.choice(self.servers.names)
            self._note(name)
            self.servers.kill(name)
            self.servers.drives[name].wipe()
            self.servers.start(name)
            assert self.servers.run_until(lambda: name in self.servers.hosts())
            self._check_all()

    def full_disk(self) -> None:
        """Leave some disks almost no space. Only publishes may fail, and they succeed again once there is space."""
        self._check_all()
        servers, rng, features = self.servers, self.rng, self.features
        self.features = features - {"interrupted"}
        for name in self._choose_servers():
            servers.drives[name].capacity = servers.drives[name].used + rng.choice([0, 1_000, 50_000])
        servers.run(3 * SECOND)
        steps = [self._try_publish, self.delete, self.purge, self.consume, self._restart_when_full]
        if "compression" not in features:
            steps.append(self.erase)
        elif "erase_when_full" in features:
            steps += [self._try_erase] * 3
        for step in rng.choices(steps, k=4):
            self.diary.append(f"{step.__name__} on the full disk")
            step()
            self.stored |= self.model.messages
        # A full follower asks for the stream's size and then for a snapshot, which the leader keeps for 20 s.
        servers.run(30 * SECOND)
        judge.check_idle(servers)
        for drive in servers.drives.values():
            drive.capacity = _CAPACITY
        servers.run(3 * SECOND)
        self.features = features
        self._check_all()

    def _restart_when_full(self) -> None:
        """Restart servers. A follower may be unable to catch up, so only the leader is checked."""
        for name in self._choose_servers():
            self.servers.kill(name)
            self.servers.start(name)
        self.servers.run(5 * SECOND)
        leader = self.client.server
        assert judge.matches(self.servers.hosts()[leader], self.model)

    def _try_publish(self) -> None:
        message = self._new_message(plain=True)
        ack = self.client.store(message.subject.decode(), message.payload)
        if ack is None:  # The leader has room, but a quorum does not. A full follower then takes over.
            assert self.replicas > 1, "the publish got no reply"
            self.servers.run(20 * SECOND)
            leader = self.client.server
            if not judge.matches(self.servers.hosts()[leader], self.model):
                self.model.publish(message)
        elif ack.get("error", {}).get("err_code") != _DISK_FULL:
            assert ack["seq"] == self.model.publish(message), ack

    def _try_erase(self) -> None:
        """Erase a message of a compressed stream. A leader that has no room to rewrite a file may refuse."""
        if not (seq := self._choose_seq()):
            return
        client = self.client
        reply = client.api("STREAM.MSG.DELETE.S", {"seq": seq})
        if reply.get("error", {}).get("err_code") != _DELETE_FAILED:
            assert reply["success"]
            token = self.model.messages.pop(seq).token
            self.erased.add(token)
            judge.check_erased(self.servers, [client.server], {token})

    def damage(self) -> None:
        """Overwrite a random range of one of the stream's files on one server."""
        self._prepare_damage()
        servers, rng = self.servers, self.rng
        name = rng.choice(list(servers.hosts()))
        files = {file: data for file, data in servers.drives[name].files("").items() if "/S-" in file and data}
        files = {file: data for file, data in files.items() if "/ballot." not in file and "/since" not in file}
        file = rng.choice(sorted(files))
        at = rng.randrange(len(files[file]))
        self._damage({name: Place(file, at, min(at + rng.choice([1, 100, 5_000]), len(files[file])))})

    def damage_everywhere(self) -> None:
        """Damage the record of one message on every replica, or the record of another message on each."""
        self._prepare_damage()
        seq, is_same, places = self._choose_seq(), self.rng.random() < 0.5, dict[str, Place]()
        for name in self.servers.hosts():
            for place in judge.places_of(self.servers, name).get(seq if is_same else self._choose_seq(), [])[:1]:
                if place.at < place.end:  # A record that was just moved can still be in a write buffer.
                    at = self.rng.randrange(place.at, place.end)
                    places[name] = Place(place.file, at, at + 1)
        self._damage(places)

    def damage_index(self) -> None:
        """Damage both copies of an index page, on a standalone server or on one of three replicas."""
        self._prepare_damage()
        name = self.rng.choice(list(self.servers.hosts()))
        pages = judge.page_places(self.servers, name)
        if pages:
            places = self.rng.choice(pages)
            hit = self._messages_in(name, places)
            if self.replicas == 1:  # The page can be in a compressed file, whose messages are then damaged too.
                self._hit |= hit
            hit |= self._hit | {
                seq for seq, each in self.model.messages.items() if each.headers and seq in self._unproven
            }
            self._note(places)
            self.servers.kill(name)
            for place in places:
                self._tamper(name, place)
            self._check_damage(hit, is_everywhere=self.replicas == 1)

    def _messages_in(self, name: str, damaged: list[Place]) -> set[int]:
        """Return the messages with a record in a damaged range. A restart undoes the moves of a single replica."""
        servers = self.servers
        saved = judge.saved_places_of(servers, name) if servers.is_cluster and self.replicas == 1 else {}
        records = {seq: each + saved.get(seq, []) for seq, each in judge.places_of(servers, name).items()}
        return {seq for seq, each in records.items() if any(a.overlaps(b) for a in each for b in damaged)}

    def _prepare_damage(self) -> None:
        self._check_all()
        self.servers.run(3 * SECOND)
        if not self.servers.is_cluster:  # A moved message depends on its old record until the next checkpoint.
            self.servers.kill("n1")
            self.servers.start("n1")

    def _damage(self, ranges: dict[str, Place]) -> None:
        """Damage files, and check that a message is lost only if its record was hit on every replica."""
        servers, hit = self.servers, set(self.model.messages)
        self._note(ranges)
        for name in servers.hosts():
            damaged = ranges.get(name, Place("", 0, 0))
            hit &= self._messages_in(name, [damaged])
            self._unproven.add(judge.last_before(judge.places_of(servers, name), damaged))
        self._hit |= hit
        # An empty message outlives its damaged record, but only for as long as its index page can be read.
        hit |= {seq for seq, each in self.model.messages.items() if seq in self._hit and not judge.body_of(each)}
        # A copied message needs its subject from the checkpoint, or else from its log entry.
        if not servers.is_cluster and any(map(judge.checkpoint_place(servers, "n1").overlaps, ranges.values())):
            hit |= self._hit
        # A running server reads its newest entries from memory, and finds their damage only at its next start.
        is_running = self.replicas > 1 and self.rng.random() < 0.3
        self._note("while running" * is_running)
        for name, place in ranges.items():
            self._tamper(name, place)
        if is_running:
            self._read_all()
            servers.run(3 * SECOND)
        for name in ranges:
            servers.kill(name)
        held = set(self.model.messages)
        self._check_damage(hit, is_everywhere=len(ranges) == self.replicas)
        for name, place in ranges.items():  # A message that has returned can precede the damage too.
            self._unproven |= {judge.last_before(judge.places_of(servers, name), place)} - held

    def _tamper(self, name: str, place: Place) -> None:
        drive, (file, at, end) = self.servers.drives[name], place
        data = drive.read(file)
        drive.tamper(file, data[:at] + bytes([each ^ self.rng.randrange(1, 128) for each in data[at:end]]) + data[end:])

    def _check_damage(self, hit: set[int], *, is_everywhere: bool) -> None:
        self._start_all()
        read = self._read_all()
        lost = self.model.messages.keys() - read.keys()
        self._note(f"loses {sorted(lost)}")
        if is_everywhere:
            self._follow_damage(read, lost, hit)
        else:
            assert not lost
        self._check_all()

    def _follow_damage(self, read: dict[int, bytes], lost: set[int], hit: set[int]) -> None:
        """Check what is left after damage to all copies, and continue the model from there.

        If the record of a removal is lost, the removed messages return. They can then push others past a limit.
        """
        model, returned = self.model, read.keys() - self.model.messages.keys()
        assert lost <= hit or (returned and "limits" in self.features), f"only {sorted(hit)} were damaged"
        assert not lost or any("lost" in line.text for _, line in self.servers.lines), "the loss is not logged"
        stream = self.servers.hosts()[self.client.server].replica.stream
        assert stream.store.last_seq >= model.last_seq, "sequences would be used again"
        changed = {seq: read[seq][:9] for seq in read if seq in self.stored and self.stored[seq].payload != read[seq]}
        assert not changed, f"messages have changed: {changed}"
        for seq in read.keys() - self.stored.keys():  # This message was stored and removed within one step.
            self.client.api("STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True})
        model.messages = {seq: self.stored[seq] for seq in read if seq in self.stored}
        model.last_seq = stream.store.last_seq
