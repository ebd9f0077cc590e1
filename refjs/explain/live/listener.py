"""Listens to advisories, acks, pull requests and publishes, and writes them into a record as a test server would.

A subscription is interest, and interest suppresses the status "no responders". The listener therefore subscribes only
to subjects on which the server itself listens, and unsubscribes when an advisory says that the server has stopped. It
never subscribes to an inbox or a deliver subject, where interest would start or prolong deliveries.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from refjs.core.subject.grammar import patterns_overlap
from refjs.core.types.config import AckPolicy, ConsumerConfig
from refjs.core.wire.client import MsgReceived
from refjs.explain.live.fields import Fields
from refjs.explain.live.heard_consumer import HeardConsumer
from refjs.explain.live.heard_publishes import HeardPublishes
from refjs.explain.live.live_facts import LiveFacts
from refjs.explain.live.reader import API, CLIENT_NAME, is_single_literal_token
from refjs.explain.live.server_rules import label_client
from refjs.explain_rules import advice, consumer_log
from refjs.explain_rules.causes import Severity
from refjs.explain_rules.client_log import PROBES, parse_stream_and_consumer
from refjs.explain_rules.facts import StreamFacts, UnseenError
from refjs.explain_rules.phrases import backtick, join_first_few, printable
from refjs.explain_rules.record import Decision, single_seq_ranges
from refjs.support.wording import format_count

_ALREADY_EXISTS: Final = (10013, 10058, 10148)
"""Many applications create first, and update after one of these errors."""
_CONSUMERS_MAX: Final = 1_000
_MESSAGES_MAX: Final = 50_000
_BYTES_MAX: Final = 64 << 20
"""Listening ends after this much traffic, because a server slows publishers down for a subscriber that lags."""


@final
class Listener:
    """Listens to ``streams``, or to the whole account if that is None. It subscribes when it is created."""

    def __init__(self, facts: LiveFacts, streams: list[StreamFacts] | None, *, only_advisories: bool = False) -> None:
        self._facts, self._reader = facts, facts.reader
        self._scope = {each.config.name for each in streams or ()}
        # With another prefix, the applications use subjects in another account or domain.
        self._hears_clients = not only_advisories and self._reader.settings.api == API
        self._sids: dict[tuple[str, str], list[bytes]] = {}
        self._consumers: dict[tuple[str, str], HeardConsumer] = {}
        self._publishes: list[HeardPublishes] = []
        self._ended: set[tuple[str, str]] = set()
        self._messages = self._bytes = 0
        # Advisories come first, so that no deletion between reading a consumer and subscribing to it goes unnoticed.
        self._subscribe_and_count_traffic(("", ""), f"{self._reader.settings.events}.ADVISORY.>", self._on_advisory)
        self._reader.flush()
        self._hears_clients &= not self._reader.denied
        for stream in facts.list_streams(facts.account) if streams is None else streams:
            with suppress(UnseenError):
                for each in stream.list_consumers() if len(self._sids) <= _CONSUMERS_MAX else ():
                    if each.has_reader is not None and not self._ended & {
                        (stream.config.name, each.name),
                        (stream.config.name, ""),
                    }:
                        self._subscribe_to_consumer_traffic(
                            stream.config.name, each.name, each.config
                        ).config = each.config
                if streams is not None and self._hears_clients:
                    self._subscribe_to_publishes(stream)
        self._reader.flush()

    def has_reached_capture_limit(self) -> bool:
        """Return whether the listener has heard as much as it may."""
        return self._messages >= _MESSAGES_MAX or self._bytes >= _BYTES_MAX

    def unsubscribe_all(self) -> None:
        """End all subscriptions."""
        for key in list(self._sids):
            self._end_traffic_subscriptions(key)
        self._reader.flush()

    def add_final_findings(self, later: LiveFacts) -> None:
        """Add what follows from comparing the traffic with the ``later`` state, and what could not be heard."""
        # The later examination reads everything again, so its verdict does not depend on the earlier one.
        later.unseen = dict.fromkeys(self._facts.unseen, False) | later.unseen
        if self._reader.denied:
            later.record_unavailable_fact(
                "all traffic", f"the login may not subscribe to {join_first_few(map(backtick, self._reader.denied))}"
            )
        if self.has_reached_capture_limit():
            later.record_unavailable_fact(
                "all traffic", f"listening ended after {format_count(self._messages, 'message')}"
            )
        heard: list[HeardConsumer | HeardPublishes] = [*self._consumers.values(), *self._publishes]
        for each in heard:
            with suppress(UnseenError):
                each.record_inferred_events(later)

    def _subscribe_and_count_traffic(
        self, key: tuple[str, str], subject: str, hear: Callable[[MsgReceived], None]
    ) -> None:
        def count_and_hear(message: MsgReceived) -> None:
            self._messages += 1
            self._bytes += len(message.body)
            hear(message)

        self._sids.setdefault(key, []).append(self._reader.subscribe(subject, count_and_hear))

    def _end_traffic_subscriptions(self, key: tuple[str, str]) -> None:
        self._ended.add(key)
        for sid in self._sids.pop(key, ()):
            self._reader.unsubscribe(sid)

    def _get_or_create_consumer(self, stream: str, name: str) -> HeardConsumer:
        return self._consumers.setdefault((stream, name), HeardConsumer(self._facts, stream, name))

    def _subscribe_to_consumer_traffic(self, stream: str, name: str, config: ConsumerConfig) -> HeardConsumer:
        key, heard = (stream, name), self._get_or_create_consumer(stream, name)
        if (
            key not in self._sids
            and self._hears_clients
            and is_single_literal_token(stream)
            and is_single_literal_token(name)
            and len(self._sids) <= _CONSUMERS_MAX
        ):
            if config.ack_policy in (AckPolicy.EXPLICIT, AckPolicy.ALL):  # Otherwise, the server does not listen.
                self._subscribe_and_count_traffic(key, f"$JS.ACK.{stream}.{name}.*.*.*.*.*", heard.record_ack)
                self._subscribe_and_count_traffic(key, f"$JS.ACK.*.*.{stream}.{name}.*.*.*.*.>", heard.record_ack)
            self._subscribe_and_count_traffic(
                key, f"{API}.CONSUMER.MSG.NEXT.{stream}.{name}", heard.record_pull_request
            )
        if len(self._sids) > _CONSUMERS_MAX:
            self._facts.record_unavailable_fact(
                f"the traffic of more than {_CONSUMERS_MAX:,} consumers", "name a stream to listen to it"
            )
        return heard

    def _subscribe_to_publishes(self, stream: StreamFacts) -> None:
        targets = [each.config.deliver_subject for each in stream.consumers.values() if each.config.deliver_subject]
        reserved = ["_INBOX.>", f"{self._reader.settings.inbox}.>", "$JS.>", "$SYS.>", *targets]
        heard, key = HeardPublishes(self._facts, stream), (stream.config.name, "")
        self._publishes.append(heard)
        for subject in stream.config.subjects if key not in self._ended else ():
            if not any(patterns_overlap(subject.encode(), each.encode()) for each in reserved):
                self._subscribe_and_count_traffic(key, subject, heard.record_publish)

    def _on_advisory(self, message: MsgReceived) -> None:
        event = Fields.from_json(message.payload)
        kind, stream, name = (
            event.get_string("type").rpartition(".")[2],
            event.get_string("stream"),
            event.get_string("consumer"),
        )
        if kind == "api_audit":
            if event["client"].get_string("name") != CLIENT_NAME:
                self._on_api_audit_advisory(event)
        elif not stream or (self._scope and stream not in self._scope):
            return
        elif name:
            self._on_consumer_advisory(event.get_string("action") or kind, stream, name, event)
        elif kind == "stream_quorum_lost" or event.get_string("action") == "delete":
            for key in [(stream, ""), *[each for each in self._sids if each[0] == stream]]:
                self._end_traffic_subscriptions(key)
        elif event.get_string("action") == "modify":  # The stream may have dropped a subject.
            self._end_traffic_subscriptions((stream, ""))

    def _on_consumer_advisory(self, kind: str, stream: str, name: str, event: Fields) -> None:
        heard, seq = self._get_or_create_consumer(stream, name), event.get_integer("stream_seq")
        if kind == "consumer_quorum_lost":
            self._end_traffic_subscriptions((stream, name))
        elif kind == "delete":
            self._end_traffic_subscriptions((stream, name))
            heard.note_deletion()
        elif kind == "max_deliver":
            heard.record_event(consumer_log.max_deliver_decision(name, heard.config.max_deliver, [seq]), seq)
        elif kind == "terminated":
            heard.note_termination(seq, event.get_string("reason"))
        elif kind == "nak":
            heard.note_nak(seq)

    def _on_api_audit_advisory(self, event: Fields) -> None:
        subject, response = event.get_string("subject"), Fields.from_json(event.get_string("response"))
        stream, name = parse_stream_and_consumer(subject.encode())
        action, client, error = subject.removeprefix(f"{API}."), label_client(event["client"]), response["error"]
        if self._scope and stream not in self._scope:
            return
        found = None
        if error and error.get_integer("err_code") not in PROBES:
            said = (
                f"The request {backtick(subject)} failed: {printable(error.get_string('description'))} "
                f"({error.get_integer('err_code')})."
            )
            found = Decision(
                "request_failed", said, *advice.advice_for_api_error(error.get_integer("err_code")), consumer=name
            )
            found.level = Severity.NOTE if error.get_integer("err_code") in _ALREADY_EXISTS else None
        elif error:
            return
        elif action.startswith(("CONSUMER.CREATE.", "CONSUMER.DURABLE.CREATE.")):
            if (config := response["config"].as_consumer_config()) is not None:
                self._subscribe_to_consumer_traffic(stream, response.get_string("name"), config).note_creation(config)
        elif action.startswith("CONSUMER.DELETE."):
            self._get_or_create_consumer(stream, name).note_deletion(client)
        else:
            found = _explain_delete_or_purge(action, stream, client, event)
        if found is not None:
            found.at, found.account, found.stream, found.client = self._facts.now(), self._facts.account, stream, client
            (self._facts.record.warn if error else self._facts.record.add)(found)


def _explain_delete_or_purge(action: str, stream: str, client: str, event: Fields) -> Decision | None:
    if action.startswith("STREAM.DELETE."):
        return Decision(
            "stream_deleted",
            f"Stream {backtick(stream)} and its consumers were deleted at the request of `{client}`.",
            "STR-DEL-001",
        )
    if action.startswith("STREAM.PURGE.") and (
        count := Fields.from_json(event.get_string("response")).get_integer("purged")
    ):
        said = f"`{client}` purged {format_count(count, 'message')} from stream {backtick(stream)}."
        return Decision("removed_by_purge", said, "STR-PRG-001", "Limit the purge with `filter`, `seq` or `keep`.")
    if action.startswith("STREAM.MSG.DELETE."):
        seq = Fields.from_json(event.get_string("request")).get_integer("seq")
        said = f"`{client}` deleted message {seq} from stream {backtick(stream)}."
        return Decision(
            "removed_by_request",
            said,
            "STR-MDEL-001",
            "Set `deny_delete` to forbid such requests.",
            seqs=single_seq_ranges(seq),
        )
    return None
