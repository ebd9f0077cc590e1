"""Sends the requests of a trace to the servers, and keeps the model in step with them.

The model predicts a request if it has the rules for it. Otherwise it takes over the leader's messages after the
request, so that faults are still judged on streams with any settings.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from itertools import count
from typing import Any, Final

from msgspec.structs import replace

from refjs.conform.traces.trace import MARK, Request
from refjs.core.engine.turn import TurnLimits
from refjs.core.types.internal_sizes import DEFAULT_SIZES
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from sim.deployments.keys import Keys
from sim.deployments.small_sizes import SMALL_SIZES
from sim.world.disk import Fate
from tests.core.storage.model import judge
from tests.core.storage.model.contents import MODELLED_HEADERS, UNMODELLED_SETTINGS, Contents, Message
from tests.core.storage.model.schedule import Deployment, Draws
from tests.core.storage.model.servers import Servers
from tests.support.cluster_net import Client

CAPACITY: Final = 256 << 20
_NEVER: Final = 10**15
_DISK_FULL: Final = 10023
_DELETE_FAILED: Final = 10057
_EXPECTED: Final = "Nats-Expected-Last-Sequence"
_OF_BATCHES: Final = ("Nats-Batch-Id", "Nats-Batch-Sequence", "Nats-Batch-Commit")
_IGNORED_SETTINGS: Final = ("no_ack", "persist_mode", "placement", "pedantic", "retention", "consumer_limits")
"""These would hide the replies, give up durability, or keep the stream from being placed or from being read whole."""

Change = Callable[[Contents], object]


def _fill(text: str) -> str:
    return text.replace(f"{MARK}S", "S").replace(MARK, "s")


class Session:
    """The servers, the model, and a client of the stream."""

    def __init__(self, deployment: Deployment) -> None:
        self.features = set(deployment.features)
        self.replicas = deployment.replicas
        keys = Keys()
        if "encryption" in self.features:
            keys.rotate_key()
        options = {name: getattr(deployment, name) for name in ("compact_entries", "retain_entries")}
        options["turn"] = TurnLimits(work=2, size=256) if deployment.short_turns else TurnLimits()
        options["sizes"] = SMALL_SIZES if "small_sizes" in self.features else DEFAULT_SIZES
        options |= {"capacity": CAPACITY if "full_disk" in self.features else -1, "sync_always": deployment.sync_always}
        self.servers = Servers(deployment.servers, deployment.seed, keys, options)
        self.model = Contents()
        self.diary = [str(deployment)]
        self.stored: dict[int, Message] = {}
        """Every message that has been stored, including the removed ones."""
        self.past_settings: set[str] = set()
        """The settings that have been in effect at any time."""
        self.is_full = False
        """Whether some disks have almost no space."""
        self.is_synced = False
        """Whether the latest request was a secure delete, which makes everything durable."""
        self.interruption: Draws | None = None
        """The choices for a power failure during the next request that the model predicts."""
        self._requested: Mapping[str, Any] = {}
        """The latest accepted configuration, as it was sent. The server may refuse the form that it returns."""
        self._erased: set[bytes] = set()
        self.sent: list[tuple[Request, int]] = []
        """The publishes that the client may send again, with the numbers of their tokens."""
        self._batches: set[str] = set()
        self._count = 0
        self._readers = count(10)
        self._client: Client | None = None

    @property
    def client(self) -> Client:
        """A connection to the server that serves the stream."""
        servers = self.servers
        assert servers.run_until(lambda: bool(servers.serving()), 60 * SECOND), "the stream has no leader"
        if self._client is None or self._client.closed or self._client.server != servers.serving():
            self._client = servers.connect(servers.serving())
        return self._client

    def note(self, text: object) -> None:
        """Append ``text`` to the latest line of the run's log."""
        self.diary[-1] += f" {text}"

    def start_all(self) -> None:
        """Start the stopped servers, and wait for the replicas to catch up."""
        for name in self.servers.names:
            self.servers.drives[name].left = -1
            if name not in self.servers.nodes:
                self.servers.start(name)
        self.servers.run(10 * MILLISECOND)
        self.servers.settle()

    def check_all(self) -> None:
        """Start all servers, and compare their messages and files with the model."""
        self.start_all()
        judge.check_contents(self.servers, self.model)
        judge.check_erased(self.servers, self.servers.names, self._erased)

    # -- configuration --------------------------------------------------------------------------------------------

    def create(self, config: Mapping[str, Any]) -> bool:
        """Try to create the stream. With the option ``scaled``, it has one replica until ``scale_up``."""
        servers = self.servers
        if servers.is_cluster and not servers.leader():
            servers.elect()
            servers.run(2 * SECOND)
        config = self._adapt(config, 1 if "scaled" in self.features else self.replicas)
        reply = servers.connect("n1").api("STREAM.CREATE.S", config)
        servers.run(SECOND)
        if "error" not in reply:
            self._take_config(config, reply)
            self._adopt()
        return "error" not in reply

    def scale_up(self) -> None:
        """Give the stream all its replicas, unless it has them."""
        if self.model.config["num_replicas"] < self.replicas:
            self.servers.await_metadata()
            # A seal turns these settings on, and no update may turn them off again.
            forced = {name: True for name in ("deny_delete", "deny_purge") if self.model.config.get(name)}
            config = {**self._requested, **forced, "num_replicas": self.replicas}
            config["allow_rollup_hdrs"] &= not config.get("deny_purge")
            # Delete markers turn ``deny_purge`` off and TTLs on. nats-server also refuses them for a sealed stream.
            if "deny_purge" in forced and config.pop("subject_delete_marker_ttl", 0):
                config["allow_msg_ttl"] = True
            reply = self.client.api("STREAM.UPDATE.S", config)
            assert "error" not in reply, reply
            self._take_config(config, reply)
            self.servers.run(5 * SECOND)

    def update(self, config: Mapping[str, Any]) -> None:
        """Try to update the stream."""
        self.servers.await_metadata()
        config = self._adapt(config, self.model.config["num_replicas"])
        reply = self._request("$JS.API.STREAM.UPDATE.S", json.dumps(config).encode(), b"", None)
        if "error" not in reply:
            self._take_config(config, reply)

    def _adapt(self, drawn: Mapping[str, Any], replicas: int) -> dict[str, Any]:
        """Return a drawn configuration for a file stream in which nothing expires during a run."""
        omitted = (*_IGNORED_SETTINGS, *UNMODELLED_SETTINGS * ("any_settings" not in self.features))
        config = {name: value for name, value in json.loads(_fill(json.dumps(drawn))).items() if name not in omitted}
        config |= {"name": "S", "subjects": ["s.>"], "storage": "file", "num_replicas": replicas}
        config |= {"duplicate_window": _NEVER, "max_age": _NEVER * bool(config.get("max_age"))}
        return config | {"allow_rollup_hdrs": not config.get("deny_purge"), "allow_atomic": True}

    def _take_config(self, requested: Mapping[str, Any], reply: Mapping[str, Any]) -> None:
        self._requested, self.model.config = requested, reply["config"]
        in_effect = {name: value for name, value in reply["config"].items() if value not in (False, -1, "none")}
        self.past_settings |= in_effect.keys()
        self.note(in_effect)

    # -- requests -------------------------------------------------------------------------------------------------

    def _request(self, subject: str, payload: bytes, block: bytes, change: Change | None) -> Any:  # noqa: ANN401 - JSON
        """Send a request that makes ``change``, and return the reply. If the power fails first, return None.

        If ``change`` is None, the model cannot predict the request.
        """
        servers, client, before = self.servers, self.client, self.model.copy()
        self.is_synced, draws = False, None
        if change is not None and not self.is_full and (servers.is_cluster or servers.sync_always):
            draws, self.interruption = self.interruption, None
        if draws is not None:
            self.start_all()
            client, victim = self.client, draws.choice(list(servers.hosts()))
            servers.fate, servers.drives[victim].left = draws.choice(list(Fate)), draws.below(24)
            self.note(f"({victim} loses power after {servers.drives[victim].left} writes)")
        answer = client.request(subject, payload, block, timeout=(5 if self.is_full else 2) * SECOND)
        reply = None if answer is None else json.loads(answer.payload or b"{}")
        if draws is not None:
            servers.run(1500 * MILLISECOND)
            self.start_all()
        elif reply is None:  # The leader has room, but a quorum does not. A full follower then takes over.
            assert self.is_full and self.replicas > 1 and not subject.startswith("$JS."), "the request got no reply"  # noqa: PT018
            servers.run(20 * SECOND)
        if change is None:
            servers.run(SECOND * (b"Nats-Schedule" in block))  # A schedule for the past fires at once.
            self._adopt()
            assert reply is None or "error" not in reply or self.model == before, "a refused request had an effect"
        elif not self._lacked_room(reply):
            change(self.model)
            if reply is None:
                self._settle_outcome(before, is_purge="PURGE" in subject)
        self.stored |= self.model.messages
        return reply

    def _lacked_room(self, reply: Any) -> bool:  # noqa: ANN401 - JSON
        """Return whether a full disk excuses a refusal. A secure delete must rewrite a compressed file."""
        code = (reply or {}).get("error", {}).get("err_code")
        return self.is_full and (code == _DISK_FULL or (code == _DELETE_FAILED and "compression" in self.past_settings))

    def _settle_outcome(self, before: Contents, *, is_purge: bool) -> None:
        """Undo the model's latest change if a request without a reply had no effect."""
        leader = self.servers.hosts()[self.client.server]
        if judge.matches(leader, before):
            self.model = before
        elif is_purge:  # A purge takes several entries, and can stop after any.
            held = judge.held_by(leader)
            self.model.messages |= {seq: each for seq, each in before.messages.items() if seq in held}
            self.model.messages = dict(sorted(self.model.messages.items()))

    def _adopt(self) -> None:
        """Take over the leader's messages. Those that the model has seen before must be the same as then."""
        leader, model = self.servers.hosts()[self.client.server], self.model
        held, last_seq = judge.held_by(leader), leader.replica.stream.store.last_seq
        wrong = [
            seq
            for seq, each in held.items()
            if each is None or (seq <= model.last_seq and each != model.messages.get(seq))
        ]
        assert not wrong, f"the leader has lost or changed the messages {wrong}"
        assert last_seq >= model.last_seq, "sequences would be used again"
        model.messages, model.last_seq = {seq: each for seq, each in held.items() if each is not None}, last_seq

    # -- publishes ------------------------------------------------------------------------------------------------

    def _message_of(self, step: Request, number: int = 0) -> Message:
        """Return the message of a step. A token starts its payload and is its ID, so that files can be searched."""
        self._count += not number
        token, known = b"<%06d>" % (number or self._count), (*MODELLED_HEADERS, *_OF_BATCHES)
        fields = [
            (name.encode(), token if name == "Nats-Msg-Id" else _fill(value).encode())
            for name, value in step.headers.items()
            if name in known or "any_settings" in self.features
        ]
        payload = token + b"." * (len(step.text) * step.repeat - 1) if step.text else b""
        return Message(_fill(step.subject).encode(), headers.build(b"", fields) if fields else b"", payload)

    def _can_predict(self, step: Request) -> bool:
        """Return whether the model has the rules for a publish."""
        names = step.headers.keys() - {*MODELLED_HEADERS}
        unknown = names if "any_settings" in self.features else names & {*_OF_BATCHES}
        return self.model.is_predictive and not unknown

    def publish(self, step: Request, number: int = 0) -> None:
        """Publish one message, which has a new token unless ``number`` is given."""
        message, is_predicted = self._message_of(step, number), self._can_predict(step)
        self.sent.append((step, number or self._count))
        expected = self.model.copy().publish(message) if is_predicted else "unknown"
        self.note(f"{message.token.decode()} as {expected}")
        change = (lambda model: model.publish(message)) if is_predicted else None
        ack = self._request(message.subject.decode(), message.payload, message.block, change)
        if ack is not None and is_predicted and not self._lacked_room(ack):
            assert (0 if "error" in ack else ack["seq"]) == expected, ack
        elif ack and "error" not in ack and "Nats-Msg-Id" in step.headers and "Nats-Batch-Id" not in step.headers:
            self.model.ids[message.token] = ack["seq"]

    def publish_again(self, back: int) -> None:
        """Publish a recent message again if that cannot store it twice. Correct the sequence that it expects."""
        if back < len(self.sent) and self._can_predict(self.sent[-1 - back][0]):
            step, number = self.sent[-1 - back]
            token = b"<%06d>" % number
            if token in self.model.ids or all(each.token != token for each in self.stored.values()):
                expected = {_EXPECTED: str(self.model.last_seq)} if _EXPECTED in step.headers else {}
                self._erased.discard(token)  # A secure delete cannot erase what the client sends afterwards.
                self.publish(replace(step, headers=step.headers | expected), number)

    def publish_together(self, steps: Sequence[Request]) -> None:
        """Publish many messages in one socket read."""
        client, messages = self.client, [self._message_of(each) for each in steps]
        self.sent.append((steps[-1], self._count))
        self.is_synced = False
        client.messages.clear()
        sid = client.sub("acks")
        client.send(b"".join(map(_encode, messages)))
        assert self.servers.run_until(lambda: len(client.messages) == len(messages), 2 * SECOND), "acks are missing"
        acks = [json.loads(each or b"{}") for each in client.take()]
        client.unsub(sid)
        if all(map(self._can_predict, steps)):
            seqs = [self.model.publish(each) for each in messages]
            self.note(seqs)
            assert [0 if "error" in each else each["seq"] for each in acks] == seqs, acks
        else:
            self.servers.run(SECOND * any("Nats-Schedule" in each.headers for each in steps))
            self._adopt()
        self.stored |= self.model.messages

    def publish_batch(self, steps: Sequence[Request]) -> None:
        """Publish messages of one atomic batch. The model predicts a whole batch that has no conditions."""
        name = steps[0].headers["Nats-Batch-Id"]
        wanted = [{"Nats-Batch-Id": name, "Nats-Batch-Sequence": str(n + 1)} for n in range(len(steps))]
        wanted[-1]["Nats-Batch-Commit"] = "1"
        is_whole = [each.headers for each in steps] == wanted and name not in self._batches
        self._batches.add(name)
        if not is_whole or not self.model.is_predictive or self.model.discards_new:
            for step in steps:
                self.publish(step)
            return
        client, self.is_synced = self.client, False
        for message in map(self._message_of, steps):
            self.model.publish(message)
            answer = client.request(message.subject.decode(), message.payload, message.block)
            assert answer is not None
        assert json.loads(answer.payload)["seq"] == self.model.last_seq
        self.stored |= self.model.messages

    # -- removals and reads ---------------------------------------------------------------------------------------

    def _remove(self, endpoint: str, body: Mapping[str, Any], change: Change | None) -> None:
        self.note(body)
        change = (
            None if any(self.model.config.get(each) for each in ("sealed", "deny_delete", "deny_purge")) else change
        )
        reply = self._request(f"$JS.API.{endpoint}.S", _fill(json.dumps(body)).encode(), b"", change)
        is_excused = reply is None or (self._lacked_room(reply) and reply["error"]["err_code"] == _DELETE_FAILED)
        assert change is None or is_excused or "error" not in reply, reply

    def delete(self, body: Mapping[str, Any]) -> None:
        """Delete a message. After a secure delete, no file of the leader may hold its token."""
        seq = body.get("seq", 0)
        message = self.model.messages.get(seq)
        self._remove("STREAM.MSG.DELETE", body, None if message is None else lambda model: model.messages.pop(seq))
        if message is not None and seq not in self.model.messages and not body.get("no_erase"):
            self.is_synced = True
            # A schedule publishes copies of a message.
            if message.token and "allow_msg_schedules" not in self.past_settings:
                self._erased.add(message.token)
                judge.check_erased(self.servers, [self.client.server], {message.token})

    def purge(self, body: Mapping[str, Any]) -> None:
        """Purge all or part of the stream."""
        subject, keep, below = _fill(body.get("filter", "")).encode(), body.get("keep", 0), body.get("seq", 0)
        is_predicted = below <= self.model.last_seq and not (keep and below)
        change = (lambda model: model.purge(subject, keep=keep, below=below)) if is_predicted else None
        self._remove("STREAM.PURGE", body, change)

    def read_all(self) -> dict[int, bytes]:
        """Read the whole stream through a new consumer, and return the payloads."""
        client, servers, name = self.client, self.servers, f"C{next(self._readers)}"
        config = {"name": name, "ack_policy": "none", "deliver_subject": name, "inactive_threshold": _NEVER}
        client.messages.clear()
        sid = client.sub(name)
        reply = client.api(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})
        assert "error" not in reply, reply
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


def _encode(message: Message) -> bytes:
    if message.block:
        return wire.hpub(message.subject, message.block, message.payload, b"acks")
    return wire.pub(message.subject, message.payload, b"acks")
