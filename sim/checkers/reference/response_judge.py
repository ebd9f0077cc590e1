"""Finds the request and the model behind each message that a server makes, and has it judged."""

import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Final, final

from refjs.core.broker.broker import Broker
from refjs.core.errors import table
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.types.message import Message
from refjs.core.types.plain import decode_stream_config
from refjs.core.wire import headers
from refjs.reference.config import StreamConfig
from sim.checkers.reference import refusals, responses
from sim.checkers.reference.conversion import convert_stream_config
from sim.checkers.reference.model import (
    CONSUMER_INFO,
    GET,
    NUM_PENDING,
    REFUSAL,
    STREAM_INFO,
    Compared,
    UnmodelledError,
)
from sim.checkers.reference.replay import Replay
from sim.checkers.reference.requests import API, OpenRequests, Request, read_fields
from sim.checkers.reference.term import Recorder, Term, can_read
from sim.world.disk import SimDisk

_ENDPOINT: Final = re.compile(r"((?:STREAM|CONSUMER)\.(?:MSG\.|DURABLE\.|LEADER\.|PEER\.)?[A-Z_]+|DIRECT\.GET)\.(.+)")
_IS_ERROR: Final = re.compile(rb'\{("type":"[^"]*",)?"error":')
_SHOWN: Final = 300
_WITHOUT_ROOM: Final = (table.ACCOUNT_RESOURCES_EXCEEDED.code, table.INSUFFICIENT_RESOURCES.code)


@final
class ResponseJudge:
    """Judges the responses of one server process."""

    def __init__(
        self, broker: Broker, disk: SimDisk, find_term: Callable[[StreamHost | None], Term | None], recorder: Recorder
    ) -> None:
        self._broker = broker
        self._disk = disk
        self._find_term = find_term
        self._recorder = recorder
        self.requests = OpenRequests()

    def judge_response(self, account: str, message: Message) -> None:
        """Judge a delivery, a refusal, or the response to a read. Most other messages are the acks of publishes."""
        request = None if message.reply else self.requests.pop(message.subject)
        is_api = request is not None and request.message.subject.startswith(API)
        is_error = request is not None and _IS_ERROR.match(message.body) is not None
        if not (is_api or is_error or message.reply or message.header_size) or self._broker.jetstream is None:
            return
        if (streams := self._broker.jetstream.streams.get(account)) is None:
            return
        with suppress(UnmodelledError):
            if message.reply.startswith(b"$JS.ACK."):
                self._judge_delivery(streams, message.reply)
            elif message.header_size:
                self._note_direct_get(streams, message.headers())
            if request is not None and is_api:
                self._judge_api_response(streams, request.message, message, is_error=is_error)
            elif request is not None and is_error:
                self._judge_refused_publish(streams, request, read_fields(message.body))

    def _find_model(self, streams: AccountStreams, name: str) -> tuple[Term, Replay]:
        term = self._find_term(streams.hosts.get(name))
        if term is None or term.replay is None:
            raise UnmodelledError("a stream without a model")
        return term, term.replay

    def _judge_delivery(self, streams: AccountStreams, ack_subject: bytes) -> None:
        """Compare the count in an ack subject with that of the log entry, which the reference has judged."""
        *_, stream, name, _, _, consumer_seq, _, pending = ack_subject.decode(errors="replace").split(".")
        term, _ = self._find_model(streams, stream)
        for each in term.delivered[1] if term.delivered[0] == name else ():
            if str(each.consumer_seq) == consumer_seq:
                self._record(
                    term, NUM_PENDING, [(f"{NUM_PENDING} in a delivery of {name}", pending, str(each.pending))]
                )

    def _note_direct_get(self, streams: AccountStreams, block: bytes) -> None:
        name, seq = headers.get(block, b"Nats-Stream"), headers.get(block, b"Nats-Sequence")
        if name and seq and seq.isdigit():
            term, replay = self._find_model(streams, name.decode(errors="replace"))
            term.record(term.order.judge_read(streams.hosts[name.decode()], replay.stream, int(seq)))

    def _record(self, term: Term, kind: str, compared: Iterable[Compared]) -> None:
        term.record(compared)
        term.totals.responses[kind] += 1

    def _judge_api_response(self, streams: AccountStreams, asked: Message, answer: Message, *, is_error: bool) -> None:
        found = _ENDPOINT.fullmatch(asked.subject[len(API) :].decode(errors="replace"))
        if found is None or asked.header_size:
            return
        words, names, body = found[1], found[2].split("."), asked.body
        if is_error and words != "DIRECT.GET":
            self._judge_refused_request(streams, words, names, asked, read_fields(answer.body)["error"])
            return
        term, replay = self._find_model(streams, names[0])
        stream, can_get = replay.stream, can_read(self._disk)
        # A response with a list of subjects or gaps takes several turns, so its counters are older than the model.
        if words == "STREAM.INFO" and not read_fields(body):
            self._record(term, STREAM_INFO, responses.compare_stream_info(stream, read_fields(answer.body)))
        elif words == "CONSUMER.INFO" and (consumer := replay.consumers.get(names[-1])):
            self._record(term, CONSUMER_INFO, responses.compare_consumer_info(consumer, read_fields(answer.body)))
        elif words == "STREAM.MSG.GET":
            fields = read_fields(answer.body)
            term.record(term.order.judge_read(streams.hosts[names[0]], stream, fields["message"]["seq"]))
            self._record(term, GET, responses.compare_message_get(stream, body, fields) if can_get else ())
        elif words == "DIRECT.GET" and can_get:
            self._record(term, GET, responses.compare_direct_get(stream, body, ".".join(names[1:]), answer))

    def _is_excused(self, streams: AccountStreams, code: int) -> bool:
        """Return whether an error can have a cause that the reference does not know."""
        is_limit = code in refusals.OF_LIMITS and refusals.has_limits(self._broker.engine, streams)
        return is_limit or not can_read(self._disk) or self._disk.full

    def _judge_refused_request(
        self, streams: AccountStreams, words: str, names: list[str], asked: Message, error: dict[str, Any]
    ) -> None:
        engine, name, code = self._broker.engine, names[0], error["err_code"]
        known, host = streams.assignments.get(name), streams.hosts.get(name)
        if self._is_excused(streams, code) or (known is not None and known.upload is not None):
            return
        if words in refusals.OF_METADATA:
            is_due = code in refusals.OF_CLUSTERS or refusals.is_metadata_request_refused(
                engine, streams, words, name, asked.body
            )
            self._recorder(f"{streams.account.name}/{name}", 0, _compare_refusal(asked, error, is_due=is_due))
        elif known is not None and (host is None or not host.leading):  # Only the leader can carry it out.
            is_due = code != table.STREAM_NOT_FOUND.code
            self._recorder(known.group, 0, _compare_refusal(asked, error, is_due=is_due))
        else:
            term, replay = self._find_model(streams, name)
            if code == table.NO_MESSAGE_FOUND.code or code not in term.refused:
                is_due = refusals.is_stream_request_refused(replay, words, names, asked.body, engine.now)
                self._conclude_refusal(term, asked, error, is_due=is_due)

    def _judge_refused_publish(self, streams: AccountStreams, request: Request, response: dict[str, Any]) -> None:
        name, error = response.get("stream", ""), response["error"]
        (term, replay), code = self._find_model(streams, name), error["err_code"]
        if code in _WITHOUT_ROOM:
            term.record(term.order.judge_read(streams.hosts[name], replay.stream))
        if code in term.refused:  # The reference has judged its entry.
            term.refused.remove(code)
        elif not self._is_excused(streams, code) and not streams.hosts[name].log.is_overloaded:
            batch, now = self.requests.list_batch_up_to(request), self._broker.engine.now
            is_too_large = code == table.STREAM_MESSAGE_EXCEEDS_MAXIMUM.code
            update = _find_unapplied_config(streams.hosts[name]) if is_too_large else None
            is_due = refusals.is_publish_refused(replay, batch, now, update)
            self._conclude_refusal(term, request.message, error, is_due=is_due)

    def _conclude_refusal(self, term: Term, asked: Message, error: dict[str, Any], *, is_due: bool) -> None:
        self._record(term, REFUSAL, _compare_refusal(asked, error, is_due=is_due))
        if not is_due:  # The model has carried the request out.
            term.replay = None


def _find_unapplied_config(host: StreamHost) -> StreamConfig | None:
    """Return the configuration of an update that the metadata log has committed, unless the replica has it too."""
    if host.assignment.revision <= host.replica.revision:
        return None
    return convert_stream_config(decode_stream_config(host.assignment.config))


def _compare_refusal(asked: Message, error: dict[str, Any], *, is_due: bool) -> list[Compared]:
    name = f"{REFUSAL} of {asked.subject[:_SHOWN].decode(errors='replace')} {asked.body[:_SHOWN]!r}"
    return [] if is_due else [(name, f"error {error['err_code']} ({error.get('description', '')})", "success")]
