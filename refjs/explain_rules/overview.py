"""The state of a whole server as JSON, for the web page."""

import json
import re
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import groupby, islice
from typing import Final, NamedTuple, final

from refjs.core.api_json.config_json import consumer_config_json, stream_config_json
from refjs.core.types.time_text import format_time
from refjs.core.wire import headers
from refjs.explain_rules.effects import group_problems
from refjs.explain_rules.facts import ConsumerFacts, Facts, MessageFacts, StreamFacts, UnseenError
from refjs.explain_rules.phrases import TEXT_MAX, client_label, printable
from refjs.explain_rules.problems import dedupe_and_add_fix_commands, find_problems
from refjs.explain_rules.record import Decision, list_with_effects
from refjs.explain_rules.recorded_facts import RecordedFacts
from refjs.explain_rules.recorder import Recorder
from refjs.support.wording import escape_non_printable

LISTED_MAX: Final = 200
"""The number of problems of one kind, of streams, of consumers per stream and of connections that an overview lists."""
MESSAGES_MAX: Final = 25
_REVISIONS_MAX: Final = 64
"""The longest history that a bucket can have."""
SHOWN_BYTES_MAX: Final = 1 << 20
"""The most bytes of a selected message's payload that the page shows. This is the default ``max_payload``."""
_JSON_BYTES_MAX: Final = 16 << 10
_JSON_TOKEN: Final = re.compile(r'"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[^\s"]')
_SECRET_NAME: Final = re.compile(r"auth|token|secret|pass|pwd|key|cred|cookie|session|jwt|sig|seed", re.IGNORECASE)
_SECRET_VALUE: Final = re.compile(r"\b(?i:bearer|basic) |eyJ|://[^/ ]*@|-----BEGIN|\bS[A-Z2-7]{57}")


class Selection(NamedTuple):
    """What an overview shows in detail. The fields are those of the control operation ``overview``."""

    stream: str = ""
    account: str = ""
    before: int = 0
    consumer: str = ""
    seq: int = 0
    key: str = ""
    find_stream: str = ""
    find_item: str = ""


def overview(recorder: Recorder, stream: str = "", account: str = "", before: int = 0) -> dict[str, object]:
    """Return the problems, streams, consumers and connections as JSON.

    For the stream named ``stream``, include its last ``MESSAGES_MAX`` sequences below ``before``, or its newest
    sequences if ``before`` is 0.
    """
    return describe_test_server(recorder, Selection(stream, account, before))


def describe_test_server(recorder: Recorder, selection: Selection) -> dict[str, object]:
    """Return the overview of a test server, which hides nothing."""
    connections = [
        {"name": client_label(each), "account": each.account.name, "subscriptions": len(each.subs)}
        for each in islice(recorder.servers.connections().values(), LISTED_MAX)
    ]
    whole = Overview(RecordedFacts(recorder), shows_payloads=True, shows_secrets=True)
    return whole.to_json(selection) | {"connections": connections}


@final
@dataclass
class Overview:
    """Describes one set of facts for any number of selections. A field is omitted if its facts cannot be seen."""

    facts: Facts
    shows_payloads: bool = False
    shows_secrets: bool = False

    def to_json(self, selection: Selection) -> dict[str, object]:
        """Return the whole server in brief, and the selected stream in detail."""
        streams, problems = self._streams_and_problems
        listed = [each for each in streams if selection.find_stream.lower() in each.config.name.lower()]
        listed.sort(key=self._rank)
        found: dict[str, object] = {
            "problems": _list_problems(problems),
            "problem_count": len(problems),
            "placement": _describe_placement(streams),
            "offline_streams": [each.config.name for each in streams if each.outage],
            "streams": [self._describe_stream(each) for each in listed[:LISTED_MAX]],
            "stream_count": len(listed),
            "selected": None,
            "messages": [],
        }
        with suppress(UnseenError):
            if (stream := self._find_stream(selection)) is not None:
                found["selected"] = self._describe_selected_stream(stream, selection)
                found["messages"] = self._list_messages(stream, selection)
        return found

    @cached_property
    def _streams_and_problems(self) -> tuple[list[StreamFacts], list[Decision]]:
        facts = self.facts
        try:
            streams = [each for account in facts.jetstream_accounts() for each in facts.list_streams(account)]
            found = find_problems(facts)
        except UnseenError:
            streams, found = [], dedupe_and_add_fix_commands(facts, facts.server_conditions())
        return streams, [each for kind in _group_by_kind(group_problems(facts, found)) for each in kind]

    @cached_property
    def _ranks(self) -> dict[tuple[str, str, str], int]:
        ranks: dict[tuple[str, str, str], int] = {}
        for index, each in enumerate(self._streams_and_problems[1]):
            for consumer in ("", each.consumer):
                ranks.setdefault((each.account, each.stream, consumer), index)
        return ranks

    def _rank(self, stream: StreamFacts, consumer: str = "") -> int:
        """Return the index of the first problem of a stream or a consumer, so that a shortened list still has it."""
        return self._ranks.get((stream.account, stream.config.name, consumer), len(self._streams_and_problems[1]))

    def _describe_stream(self, stream: StreamFacts, find_consumer: str = "") -> dict[str, object]:
        found = _describe_stream(stream)
        with suppress(UnseenError):
            if stream.is_readable:
                consumers = [each for each in stream.consumers.values() if find_consumer.lower() in each.name.lower()]
                consumers.sort(key=lambda each: self._rank(stream, each.name))
                found["consumers"] = [_describe_consumer(each) for each in consumers[:LISTED_MAX]]
                found["consumer_count"] = len(consumers)
        return found

    def _find_stream(self, selection: Selection) -> StreamFacts | None:
        accounts = [
            each for each in self.facts.jetstream_accounts() if selection.stream and selection.account in ("", each)
        ]
        return next(filter(None, (self.facts.stream(each, selection.stream) for each in accounts)), None)

    def _describe_selected_stream(self, stream: StreamFacts, selection: Selection) -> dict[str, object]:
        found = self._describe_stream(stream, selection.find_item)
        if stream.is_readable or self.facts.is_recorded:
            found["config"] = self._describe_config(stream_config_json(stream.config, None))
        with suppress(UnseenError):
            # Only the name is known of a consumer whose server did not answer.
            if (consumer := stream.consumers.get(selection.consumer)) and consumer.created:
                found["consumer_config"] = self._describe_config(consumer_config_json(consumer.config, None))
        with suppress(UnseenError):
            if selection.seq and stream.is_readable:
                message = stream.get_message(selection.seq)
                body = _describe_whole_payload(message.payload) if message and self.shows_payloads else {}
                found["message"] = self._describe_message(selection.seq, message, SHOWN_BYTES_MAX) | body
        with suppress(UnseenError):
            if stream.config.name.startswith("KV_") and stream.is_readable:
                keys = [
                    each
                    for each in _subjects_by_kv_key(stream).items()
                    if selection.find_item.lower() in each[0].lower()
                ]
                found["keys"] = [
                    {"key": key, **self._describe_message(last.seq, last)}
                    for key, subject in sorted(keys)[:MESSAGES_MAX]
                    if (last := stream.find_last_on_subject(subject))
                ]
                found["key_count"] = len(keys)
        return found

    def _list_messages(self, stream: StreamFacts, selection: Selection) -> list[dict[str, object]]:
        if selection.key:
            return [self._describe_message(each.seq, each) for each in _list_revisions(stream, selection.key)]
        last = stream.contents.last_seq
        newest = min(selection.before - 1, last) if selection.before > 0 else last
        seqs = range(newest, max(newest - MESSAGES_MAX, 0), -1)
        return [self._describe_message(seq, stream.get_message(seq)) for seq in seqs]

    def _describe_message(self, seq: int, message: MessageFacts | None, limit: int = TEXT_MAX) -> dict[str, object]:
        if message is None:
            return {"seq": seq, "removed": True}
        fields = headers.parse(message.headers)[:LISTED_MAX]
        pairs = [(printable(name, limit), printable(value, limit)) for name, value in fields]
        return {
            "seq": seq,
            "subject": printable(message.subject, limit),
            "time": format_time(message.at),
            "size": len(message.payload),
            "headers": [[name, self._mask_secret(name, value)] for name, value in pairs],
            **({"payload": printable(message.payload)} if self.shows_payloads else {}),
        }

    def _describe_config(self, encoded: str) -> object:
        config = json.loads(encoded)
        if "metadata" in config:
            config["metadata"] = {name: self._mask_secret(name, value) for name, value in config["metadata"].items()}
        return config

    def _mask_secret(self, name: str, value: str) -> str:
        is_secret = _SECRET_NAME.search(name) or _SECRET_VALUE.search(value)
        return "(hidden)" if is_secret and not self.shows_secrets else value


def _group_by_kind(findings: Iterable[Decision]) -> list[list[Decision]]:
    """Return the findings that differ only in their place. Within one severity, a rare kind comes first."""
    kinds: dict[object, list[Decision]] = {}
    for each in findings:
        kinds.setdefault((each.cause, each.severity, frozenset(one.cause for one in each.effects)), []).append(each)
    runs = groupby(kinds.values(), key=lambda kind: kind[0].severity)
    return [kind for _, run in runs for kind in sorted(run, key=len)]


def _list_problems(problems: list[Decision]) -> list[dict[str, object]]:
    """Return the first problems and effects of each kind. The field ``alike`` counts all of that kind."""
    kept, counts = list[Decision](), list[int]()
    for kind in _group_by_kind(problems):
        for problem in kind[:LISTED_MAX]:
            effects = [(each, len(alike)) for alike in _group_by_kind(problem.effects) for each in alike[:LISTED_MAX]]
            kept.append(replace(problem, effects=tuple(each for each, _ in effects)))
            counts += [len(kind), *(count for _, count in effects)]
    return [each | {"alike": count} for each, count in zip(list_with_effects(kept), counts, strict=True)]


def _describe_whole_payload(payload: bytes) -> dict[str, object]:
    """Return the lines of indented JSON, or else the text and the number of bytes that it shows."""
    if lines := _indent_json(payload):
        return {"json": lines}
    shown = payload[:SHOWN_BYTES_MAX]
    text = escape_non_printable(shown.decode(errors="backslashreplace"), multiline=True)
    return {"text": text, "text_size": len(shown)}


def _indent_json(payload: bytes) -> list[str]:
    """Return the lines of a JSON payload, or none for another payload. Numbers and repeated keys stay as they are."""
    try:
        if len(payload) > _JSON_BYTES_MAX or not isinstance(json.loads(text := payload.decode()), dict | list):
            return []
    except ValueError, RecursionError:
        return []
    lines, depth = [""], 0
    for token in _JSON_TOKEN.findall(text):
        if token in ("}", "]"):
            depth -= 1
            lines.append("  " * depth)
        lines[-1] += ": " if token == ":" else token  # noqa: S105 - a token of JSON
        if token in ("{", "[", ","):
            depth += token != ","  # noqa: S105
            lines.append("  " * depth)
    return lines


def _subjects_by_kv_key(bucket: StreamFacts) -> dict[str, bytes]:
    """Return the subject of each key. A mirror keeps the bucket name of its origin in the subjects."""
    return {printable(each.split(b".", 2)[-1]): each for each in bucket.message_counts_by_subject()}


def _list_revisions(bucket: StreamFacts, key: str) -> list[MessageFacts]:
    subject, found = _subjects_by_kv_key(bucket).get(key), list[MessageFacts]()
    while subject and len(found) < _REVISIONS_MAX:
        if (message := bucket.find_next_matching_message([subject], found[-1].seq + 1 if found else 1)) is None:
            break
        found.append(message)
    return found[::-1]


def _describe_placement(streams: list[StreamFacts]) -> list[dict[str, object]]:
    held = Counter(name for each in streams for name in each.replicas.peers)
    led = Counter(each.replicas.leader for each in streams if not each.outage)
    offline = {name for each in streams for name in each.replicas.offline}
    return [
        {"name": name, "holds": held[name], "leads": led[name], "offline": name in offline} for name in sorted(held)
    ]


def _describe_stream(stream: StreamFacts) -> dict[str, object]:
    config, contents, replicas = stream.config, stream.contents, stream.replicas
    found: dict[str, object] = {"name": config.name, "account": stream.account, "subjects": config.subjects}
    found |= {"retention": config.retention.value, "replicas": len(replicas.peers) or 1, "offline": bool(stream.outage)}
    found |= {"leader": replicas.leader, "peers": replicas.peers, "offline_peers": replicas.offline}
    if stream.is_readable:
        found |= {"messages": contents.messages, "bytes": contents.size}
        found |= {"first_seq": contents.first_seq, "last_seq": contents.last_seq}
    return found


def _describe_consumer(consumer: ConsumerFacts) -> dict[str, object]:
    return {
        "name": consumer.name,
        "kind": "push" if consumer.config.deliver_subject else "pull",
        "offline": consumer.has_reader is None,
        "num_pending": consumer.num_pending,
        "num_ack_pending": consumer.num_ack_pending,
        "num_redelivered": consumer.num_redelivered,
    }
