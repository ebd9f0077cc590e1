"""Operations of the core protocol: connecting, subscribing, publishing, and writing operations in unusual ways."""

import json
from typing import Final

from refjs.conform.generator.draft import Draft, Option
from refjs.conform.generator.values import draw_literal_subject, last_seq
from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import MEMBER, UNORDERED
from refjs.conform.traces.run import PREFIX
from refjs.conform.traces.setup import PASSWORD
from refjs.conform.traces.trace import MARK, REST, Connect, Disconnect, Request, Send, Unsubscribe

OTHER_ACCOUNT: Final = "B"
CLIENTS: Final = ("a", "b")
RAW: Final = "raw"
"""The client that writes operations itself. Its connection may be closed for that, so it does nothing else."""
_SUBJECTS: Final = ("k%.a", "k%.a", "k%.b", "k%.a.b", "k%.a.b.c", "k%")
PATTERNS: Final = (*_SUBJECTS, "k%.>", "k%.*", "k%.*", "k%.>", "k%.*.b", "k%.a.>", "k%.*.*", "k%.a.*.c")
_ODD_SUBJECTS: Final = ("k%.*", "k%.>", "k%..a", "k%.a.", "k%.a*", "k%.>a", "k%.é")
_OPTIONS: Final = ("verbose", "pedantic", "echo", "headers", "no_responders")
_PAYLOADS: Final = ("", "x", "hello", "two\r\nlines", "MSG a 1 0\r\n", "\x00é")
_RESERVED_REPLIES: Final = ("$JS.ACK.x", "$JS.API.STREAM.INFO.%S", "$JS.FC.x", "_GR_.x")
_BLOCKS: Final = (
    *("", " 503", " 100 Idle Heartbeat\r\nA: 1", "\r\nA", "\r\nA:1\r\nA: 2", "\r\n: 1"),
    *("\r\nNats-Msg-Id:1", "\r\nNats-Msg-Id: 1\r\nNats-Msg-Id: 2", "\r\nA: 1\nNats-Msg-Id: 1"),
)
"""Unusual header blocks, each without its leading ``NATS/1.0``."""
_MAX_PAYLOAD: Final = 1 << 20


def _draw_connect_options(draft: Draft) -> dict[str, Json]:
    options: dict[str, Json] = {
        name: draft.happens(0.5) for name in _OPTIONS if draft.has_feature(f"CONNECT {name}", 0.4)
    }
    if not draft.has_feature(Option.HEADERS):
        options["headers"] = False
    if not options.get("headers", True) and not draft.should_use_boundary():
        options["no_responders"] = False
    return options


def connect(draft: Draft) -> None:
    """Give a client a new connection. A client of JetStream keeps the usual options, because it needs its replies."""
    client, options = (
        draft.client or draft.pick(*CLIENTS),
        {} if draft.has_feature(Option.JETSTREAM) else _draw_connect_options(draft),
    )
    draft.add(Connect(at=draft.now, client=client, lane=draft.lane("connection"), options=options))
    _forget_subscriptions(draft, client)


def disconnect(draft: Draft) -> None:
    """Close a client's connection with everything that is waiting on it, and connect again."""
    if draft.client:
        draft.add(Disconnect(at=draft.now, client=draft.client))
        connect(draft)


def _forget_subscriptions(draft: Draft, client: str) -> None:
    for kind in ("subscriptions", "push subscriptions", "core subscriptions"):
        draft.notes_of_kind(f"{kind} {client}").clear()


def _draw_subject_pattern(draft: Draft) -> str:
    return draft.pick(*_ODD_SUBJECTS) if draft.should_use_boundary() else draft.pick(*PATTERNS)


def subscribe(draft: Draft) -> None:
    """Subscribe to a subject."""
    lane = draft.subscribe(draft.pick(*PATTERNS))
    draft.notes_of_kind(f"core subscriptions {draft.client}").append(lane)


def join_queue_group(draft: Draft) -> None:
    """Add two members to a new queue group. Chance decides which one gets a message, so they are compared as one."""
    subject, name = draft.pick(*PATTERNS), draft.lane("queue")
    for member in range(2):
        draft.subscribe(subject, name, lane=f"{UNORDERED} {name}{MEMBER}{member}")


def unsubscribe(draft: Draft) -> None:
    """Cancel a subscription, at once or after a number of messages."""
    lanes = draft.notes_of_kind(f"core subscriptions {draft.client}")
    if lanes:
        draft.add(Unsubscribe(at=draft.now, lane=str(draft.pick(*lanes)), max=draft.pick(0, 0, 1, 2, 3)))


def publish(draft: Draft) -> None:
    """Publish a message that no stream stores, with or without headers and a reply subject."""
    headers = {"A": draft.pick("1", "", "a b")} if draft.has_feature(Option.HEADERS) and draft.happens(0.25) else {}
    subject, text, repeat = (
        draft.pick(*(_ODD_SUBJECTS if draft.should_use_boundary() else _SUBJECTS)),
        draft.pick(*_PAYLOADS),
        1,
    )
    if draft.has_feature(Option.LARGE) and draft.happens(0.2):
        text, repeat = "x", draft.pick(511, 512, 65_536, 70_000)
    lane, copies = draft.lane(draft.pick("", "", "core")), draft.pick(1, 1, 1, 3)
    draft.add(
        Request(at=draft.now, lane=lane, subject=subject, headers=headers, text=text, repeat=repeat, copies=copies)
    )


def write_operations(draft: Draft) -> None:
    """Write a few operations in any spelling that the protocol allows. With boundary values, one may be malformed."""
    draft.add(Connect(at=draft.now, client=RAW, lane=draft.lane("connection"), options=_draw_connect_options(draft)))
    for _ in range(draft.pick(2, 4, 6)):
        lane, text = f"{UNORDERED} {draft.lane('written')}", _draw_raw_protocol_operation(draft)
        text += (
            _draw_raw_protocol_operation(draft)
            if draft.has_feature("operations in one write", 0.3) and draft.happens(0.5)
            else ""
        )
        draft.add(Send(at=draft.now, client=RAW, lane=lane, text=text))
    if draft.happens(0.5):  # Otherwise its subscriptions also get the messages of the other clients.
        draft.add(Disconnect(at=draft.now, client=RAW))


def publish_header_block(draft: Draft) -> None:
    """Publish to the current stream with a header block or a reply subject that no client library would write."""
    block, payload, inbox = f"NATS/1.0{draft.pick(*_BLOCKS)}\r\n\r\n", draft.pick("", "x"), "_INBOX.%.raw"
    reply = draft.pick(*_RESERVED_REPLIES) if draft.should_use_boundary(0.3) else inbox
    text = f"HPUB {draw_literal_subject(draft)} {reply} {len(block)} {len(block + payload)}\r\n{block}{payload}\r\n"
    draft.add(Connect(at=draft.now, client=RAW, lane=draft.lane("connection")))
    draft.add(Send(at=draft.now, client=RAW, lane=draft.lane("written"), text=f"SUB {inbox} s\r\n{text}"))
    draft.request_stream_info(draft.stream_name, REST)
    draft.ask(f"STREAM.MSG.GET.{draft.stream_name}", {"seq": last_seq(draft)}, "get")


def _draw_repeated_connect(draft: Draft) -> str:
    """Return the options of a further CONNECT on an open connection, which may log in to another account."""
    options: dict[str, Json] = {
        "verbose": False,
        "headers": draft.has_feature(Option.HEADERS),
        **_draw_connect_options(draft),
    }
    if draft.has_feature(Option.ACCOUNTS):
        options |= {"user": MARK + draft.pick("A", OTHER_ACCOUNT), "pass": PASSWORD if draft.happens(0.9) else "x"}
    return json.dumps(options, separators=(",", ":"))


def _draw_raw_protocol_operation(draft: Draft) -> str:
    sid, subject, payload = draft.pick("s", "s", "t", "é"), draft.pick(*_SUBJECTS), draft.pick("", "x", "a\r\nb", "%")
    size, block = len(payload.replace("%", PREFIX)), "NATS/1.0\r\nA: 1\r\n\r\n"
    # Optional parts are drawn even if they stay unused. Skipping a draw would change the trace of every seed.
    reply_subject = draft.pick(*_RESERVED_REPLIES) if draft.should_use_boundary(0.3) else "k%.b"
    reply = [reply_subject] if draft.happens(0.3) else []
    plain_pattern, queue_pattern = _draw_subject_pattern(draft), _draw_subject_pattern(draft)
    max_messages = draft.pick("1", "2")
    operations = [
        (["SUB", plain_pattern, sid], ""),
        (["SUB", queue_pattern, f"q{len(draft.steps)}", sid], ""),
        (["UNSUB", sid, max_messages] if draft.happens(0.5) else ["UNSUB", sid], ""),
        (["PUB", subject, *reply, str(size)], f"{payload}\r\n"),
        (["PUB", subject, *reply, str(size)], f"{payload}\r\n"),
    ]
    if draft.has_feature(Option.HEADERS):
        operations.append((["HPUB", subject, *reply, str(len(block)), str(len(block) + size)], f"{block}{payload}\r\n"))
    operations.append(([draft.pick("PING", "PONG")], ""))
    connect_options = _draw_repeated_connect(draft)
    if draft.has_feature("second CONNECT", 0.4):
        operations.append((["CONNECT", connect_options], ""))
    words, body = draft.pick(*operations)
    if draft.should_use_boundary(0.25):
        return (
            draft.pick("FOO", "PUB", "SUB k%", "PUB k% x", "PUB k% -1", f"PUB k% {_MAX_PAYLOAD + 1}", "PUB k% 1\r\nxy")
            + "\r\n"
        )
    words[0] = draft.pick(str.upper, str.upper, str.lower, str.title)(words[0])
    return draft.pick(" ", " ", "\t", "  ").join(words) + draft.pick("", "", " ") + "\r\n" + body
