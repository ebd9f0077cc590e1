"""Injects the events of a schedule, and checks what the servers hold afterwards."""

import re
from typing import Final

from refjs.core.types.units import SECOND
from sim.world.disk import Fate
from tests.core.storage.model import judge
from tests.core.storage.model.judge import Place
from tests.core.storage.model.read_outage import play_read_outage
from tests.core.storage.model.schedule import Deployment, Draws, Event
from tests.core.storage.model.session import CAPACITY, Session

_LIMITS: Final = frozenset({"max_msgs", "max_msgs_per_subject", "max_bytes"})
_REWRITING: Final = re.compile(rb"Nats-(Incr|Schedule|TTL)")
"""A rebuilt index page and a damaged replay omit messages with these headers (docs/run-the-server/durability.md)."""


class Faults(Session):
    """A session with a method for each kind of event."""

    def __init__(self, deployment: Deployment) -> None:
        super().__init__(deployment)
        self.draws = Draws([])
        """The choices of the current event."""
        self.pipelined = 0
        """The number of publishes that the client should send in its next write."""
        self._unproven: set[int] = set()
        """The messages that precede damage. Only the next record shows that a publish with headers was not refused."""
        self._hit: set[int] = set()
        """The messages whose records were damaged. An empty one survives for as long as its index page does."""

    def inject(self, event: Event) -> None:
        """Perform an event. Most need a stream with all its replicas, and disks with free space."""
        if event.name not in {"pipeline", "resend", "interrupt"}:
            self.scale_up()
        if event.name not in {"consume", "restart", *["power_failure"] * (not self.servers.is_cluster)}:
            self.free_disks()
        self.diary.append(event.name)
        self.draws = Draws(event.draws)
        getattr(self, event.name)()

    def _choose_seq(self) -> int:
        seqs = sorted(self.model.messages)
        return self.draws.choice(seqs[-6:] if self.draws.happens(50) else seqs) if seqs else 0

    def _choose_servers(self) -> list[str]:
        names = list(self.servers.nodes)
        names = names if self.draws.happens(40) else [self.draws.choice(names)]
        self.note(names)
        return names

    def pause(self) -> None:
        """Do nothing beyond the preparation that precedes every fault."""

    def pipeline(self) -> None:
        self.pipelined = self.draws.choice([2, 5, 30])

    def resend(self) -> None:
        self.publish_again(self.draws.below(3))

    def interrupt(self) -> None:
        self.interruption = self.draws

    def consume(self) -> None:
        """Read the whole stream through a new consumer, and compare it with the model."""
        assert self.read_all() == {seq: each.payload for seq, each in self.model.messages.items()}

    def restart(self) -> None:
        """Restart servers. On a full disk a follower may be unable to catch up, so only the leader is checked."""
        for name in self._choose_servers():
            self.servers.kill(name)
            if self.is_full:
                self.servers.start(name)
        if self.is_full:
            self.servers.run(5 * SECOND)
            leader = self.client.server
            assert judge.matches(self.servers.hosts()[leader], self.model)
        else:
            self.check_all()

    def power_failure(self) -> None:
        servers = self.servers
        servers.fate = self.draws.choice(list(Fate))
        for name in self._choose_servers():
            if not (servers.is_cluster or servers.sync_always or self.is_synced):
                servers.drives[name].sync_now()  # Only fsynced messages are promised to survive.
            servers.cut_power(name)
        self.check_all()

    def lag(self) -> None:
        """Stop a follower, which stays down until a later event starts all servers."""
        if self.replicas > 1:
            self.check_all()
            self.servers.kill(self.draws.choice([each for each in self.servers.names if each != self.client.server]))

    def wipe(self) -> None:
        if self.replicas > 1:
            self.check_all()
            name = self.draws.choice(self.servers.names)
            self.note(name)
            self.servers.kill(name)
            self.servers.drives[name].wipe()
            self.servers.start(name)
            assert self.servers.run_until(lambda: name in self.servers.hosts())
            self.check_all()

    def full_disk(self) -> None:
        """Leave some disks almost no space. Only publishes may fail, and they succeed again once there is space."""
        self.check_all()
        drives, self.is_full = self.servers.drives, True
        for name in self._choose_servers():
            drives[name].capacity = drives[name].used + self.draws.choice([0, 1_000, 50_000])
        self.servers.run(3 * SECOND)

    def free_disks(self) -> None:
        """Give full disks their space back."""
        if self.is_full:
            # A full follower asks for the stream's size and then for a snapshot, which the leader keeps for 20 s.
            self.servers.run(30 * SECOND)
            judge.check_idle(self.servers)
            for drive in self.servers.drives.values():
                drive.capacity = CAPACITY
            self.servers.run(3 * SECOND)
            self.is_full = False
            self.check_all()

    def read_outage(self) -> None:
        self.check_all()
        play_read_outage(self, self._choose_servers(), self.draws)

    def damage(self) -> None:
        """Overwrite a random range of one of the stream's files on one server."""
        self._prepare_damage()
        servers, draws = self.servers, self.draws
        name = draws.choice(list(servers.hosts()))
        files = {file: data for file, data in servers.drives[name].files("").items() if "/S-" in file and data}
        files = {file: data for file, data in files.items() if "/ballot." not in file and "/since" not in file}
        file = draws.choice(sorted(files))
        at = draws.below(len(files[file]))
        self._damage({name: Place(file, at, min(at + draws.choice([1, 100, 5_000]), len(files[file])))})

    def damage_everywhere(self) -> None:
        """Damage the record of one message on every replica, or the record of another message on each."""
        self._prepare_damage()
        seq, is_same, places = self._choose_seq(), self.draws.happens(50), dict[str, Place]()
        for name in self.servers.hosts():
            for place in judge.places_of(self.servers, name).get(seq if is_same else self._choose_seq(), [])[:1]:
                if place.at < place.end:  # A record that was just moved can still be in a write buffer.
                    at = place.at + self.draws.below(place.end - place.at)
                    places[name] = Place(place.file, at, at + 1)
        self._damage(places)

    def damage_index(self) -> None:
        """Damage both copies of an index page, on a standalone server or on one of three replicas."""
        self._prepare_damage()
        name = self.draws.choice(list(self.servers.hosts()))
        pages = judge.page_places(self.servers, name)
        if pages:
            places = self.draws.choice(pages)
            hit = self._messages_in(name, places)
            if self.replicas == 1:  # The page can be in a compressed file, whose messages are then damaged too.
                self._hit |= hit
            with_headers = {seq for seq, each in self.model.messages.items() if each.block}
            hit |= self._hit | self._find_rewritten() | (with_headers & self._unproven)
            self.note(places)
            self.servers.kill(name)
            for place in places:
                self._tamper(name, place)
            self._check_damage(hit, is_everywhere=self.replicas == 1)

    def _find_rewritten(self) -> set[int]:
        return {seq for seq, each in self.model.messages.items() if _REWRITING.search(each.block)}

    def _messages_in(self, name: str, damaged: list[Place]) -> set[int]:
        """Return the messages with a record in a damaged range. A restart undoes the moves of a single replica."""
        servers = self.servers
        saved = judge.saved_places_of(servers, name) if servers.is_cluster and self.replicas == 1 else {}
        records = {seq: each + saved.get(seq, []) for seq, each in judge.places_of(servers, name).items()}
        return {seq for seq, each in records.items() if any(a.overlaps(b) for a in each for b in damaged)}

    def _prepare_damage(self) -> None:
        self.check_all()
        self.servers.run(3 * SECOND)
        if not self.servers.is_cluster:  # A moved message depends on its old record until the next checkpoint.
            self.servers.kill("n1")
            self.servers.start("n1")

    def _damage(self, ranges: dict[str, Place]) -> None:
        """Damage files, and check that a message is lost only if its record was hit on every replica."""
        servers, hit = self.servers, set(self.model.messages)
        self.note(ranges)
        for name in servers.hosts():
            damaged = ranges.get(name, Place("", 0, 0))
            hit &= self._messages_in(name, [damaged])
            self._unproven.add(judge.last_before(judge.places_of(servers, name), damaged))
        self._hit |= hit
        # An empty message outlives its damaged record, but only for as long as its index page can be read.
        hit |= {seq for seq, each in self.model.messages.items() if seq in self._hit and not each.body}
        # A copied message needs its subject from the checkpoint, or else from its log entry.
        if not servers.is_cluster and any(map(judge.checkpoint_place(servers, "n1").overlaps, ranges.values())):
            hit |= self._hit
        checkpointed = min([judge.find_checkpointed_seq(servers, name) for name in ranges], default=0)
        hit |= {seq for seq in self._find_rewritten() if seq > checkpointed}
        # A running server reads its newest entries from memory, and finds their damage only at its next start.
        is_running = self.replicas > 1 and self.draws.happens(30)
        self.note("while running" * is_running)
        for name, place in ranges.items():
            self._tamper(name, place)
        if is_running:
            self.read_all()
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
        damaged = bytes([each ^ (1 + self.draws.below(127)) for each in data[at:end]])
        drive.tamper(file, data[:at] + damaged + data[end:])

    def _check_damage(self, hit: set[int], *, is_everywhere: bool) -> None:
        self.start_all()
        for name in list(self.servers.hosts()[self.servers.serving()].replica.consumers):
            assert is_everywhere, f"consumer {name} has returned, although a record of its deletion is intact"
            assert self.client.api(f"CONSUMER.DELETE.S.{name}")["success"]
        read = self.read_all()
        lost = self.model.messages.keys() - read.keys()
        self.note(f"loses {sorted(lost)}")
        if is_everywhere:
            self._follow_damage(read, lost, hit)
        else:
            assert not lost
        self.check_all()

    def _follow_damage(self, read: dict[int, bytes], lost: set[int], hit: set[int]) -> None:
        """Check what is left after damage to all copies, and continue the model from there.

        If the record of a removal is lost, the removed messages return. They can then push others past a limit.
        """
        model, returned = self.model, read.keys() - self.model.messages.keys()
        assert lost <= hit or (returned and self.past_settings & _LIMITS), f"only {sorted(hit)} were damaged"
        assert not lost or any("lost" in line.text for _, line in self.servers.lines), "the loss is not logged"
        stream = self.servers.hosts()[self.client.server].replica.stream
        assert stream.store.last_seq >= model.last_seq, "sequences would be used again"
        changed = {seq: read[seq][:9] for seq in read if seq in self.stored and self.stored[seq].payload != read[seq]}
        assert not changed, f"messages have changed: {changed}"
        self.sent.clear()  # The ID of a message may have been lost with its record.
        for seq in read.keys() - self.stored.keys():  # This message was stored and removed within one step.
            self.stored[seq] = judge.held_by(self.servers.hosts()[self.client.server])[seq]
        model.messages = {seq: self.stored[seq] for seq in read}
        model.last_seq = stream.store.last_seq
