"""Reads everything that the API shows of a store."""

import json
from base64 import b64decode
from collections.abc import Collection
from itertools import count
from typing import Any, Final

from refjs.conform.connections.link import Link
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, MsgReceived

Json = Any
Contents = dict[str, Json]
"""The facts about a store, each under a path such as ``S/message/3/hdrs``."""

_SEQS_MAX: Final = 2_000
"""A mirror or a restore can leave a gap of any size, so only this many sequences are read from each end."""
_CONSUMER_STATE: Final = ("created", "config", "delivered", "ack_floor", "num_ack_pending", "num_redelivered")
_PROBE_SIZE_MAX: Final = 160


class _Client:
    def __init__(self, link: Link) -> None:
        self._link, self._parser, self._numbers = link, ClientParser(), count()
        link.open("reader")
        link.send("reader", wire.connect(b'{"verbose":false,"headers":true}') + wire.sub(b"_INBOX.reader.*", b"1"))
        self._wait(SECOND // 100, {}, 1)

    def ask_all(self, requests: list[tuple[str, bytes, bytes]]) -> list[Json]:
        """Send requests with a subject, a header block and a payload. A missing response is None."""
        inboxes, answers = [b"_INBOX.reader.%d" % next(self._numbers) for _ in requests], dict[bytes, Json]()
        for (subject, block, payload), inbox in zip(requests, inboxes, strict=True):
            operation = wire.hpub(subject.encode(), block, payload, inbox) if block else None
            self._link.send("reader", operation or wire.pub(subject.encode(), payload, inbox))
        self._wait(SECOND // 10, answers, len(inboxes))
        return [answers.get(inbox) for inbox in inboxes]

    def call_api(self, endpoint: str, *bodies: Json) -> list[Json]:
        return self.ask_all([(f"$JS.API.{endpoint}", b"", json.dumps(body).encode()) for body in bodies])

    def _wait(self, timeout: int, answers: dict[bytes, Json], expected: int) -> None:
        until = self._link.now() + timeout
        while len(answers) < expected and self._link.now() < until:
            for arrival in self._link.arrivals(until):
                for event in self._parser.feed(arrival.data or b"") if arrival.conn == "reader" else ():
                    if isinstance(event, MsgReceived):
                        answers[event.subject] = json.loads(event.payload or "null")


def read_contents(link: Link, msg_ids: Collection[str] | None) -> Contents:
    """Return the streams with their messages and consumers, and which of ``msg_ids`` each stream remembers.

    The question for an ID is a refused publish, which enters the stream's log. None leaves it out.
    """
    client, found = _Client(link), Contents()
    for name in client.call_api("STREAM.NAMES", {})[0]["streams"] or ():
        info = client.call_api(f"STREAM.INFO.{name}", {"subjects_filter": ">"})[0]
        _add_facts(found, name, {key: info.get(key) for key in ("error", "created", "config", "state")})
        if "error" not in info:
            _add_facts(found, f"{name}/message", _read_messages(client, name, info["state"]))
            _add_facts(found, f"{name}/consumer", _read_consumers(client, name))
            if msg_ids is not None:
                _add_facts(found, f"{name}/id", _probe_msg_ids(client, info["config"], msg_ids))
    return found


def _add_facts(found: Contents, path: str, value: Json) -> None:
    if isinstance(value, dict):
        for key, part in value.items():
            _add_facts(found, f"{path}/{key}", part)
    elif value is not None:
        found[path] = value


def _read_messages(client: _Client, stream: str, state: Json) -> Json:
    seqs = range(max(state["first_seq"], 1), state["last_seq"] + 1)
    asked = [{"seq": seq} for seq in sorted({*seqs[:_SEQS_MAX], *seqs[-_SEQS_MAX:]})]
    messages = [each["message"] for each in client.call_api(f"STREAM.MSG.GET.{stream}", *asked) if "message" in each]
    return {each["seq"]: each | {key: b64decode(each.get(key, "")) for key in ("hdrs", "data")} for each in messages}


def _read_consumers(client: _Client, stream: str) -> Json:
    """Leave out the consumers of mirrors and sources, which get new names and positions at each start."""
    listed = client.call_api(f"CONSUMER.LIST.{stream}", {})[0]["consumers"] or ()
    own = [each for each in listed if not each["config"].get("direct") and not each["config"].get("sourcing")]
    return {each["name"]: {key: each[key] for key in (*_CONSUMER_STATE, "num_pending")} for each in own}


def _probe_msg_ids(client: _Client, config: Json, msg_ids: Collection[str]) -> Json:
    """Publish each ID with a condition that fails. The response names the original message or the last ID."""
    if not config.get("subjects") or config.get("no_ack"):
        return {}
    if 0 < config["max_bytes"] < _PROBE_SIZE_MAX and config["discard"] == "old":
        return {}  # Since 0.7.0, a message that is too large for the stream is refused before its ID is looked at.
    subject = ".".join("x" if token in "*>" else token for token in config["subjects"][0].split("."))
    condition, ids = (b"Nats-Expected-Last-Msg-Id", b"never used"), ["unused", *sorted(msg_ids)]
    requests = [(subject, headers.build(b"", [(b"Nats-Msg-Id", each.encode()), condition]), b"") for each in ids]
    return dict(zip(ids, client.ask_all(requests), strict=True))
