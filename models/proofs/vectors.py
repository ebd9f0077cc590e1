"""Writes a history as a vector (docs/test-an-implementation/vectors.md), which expects the reference's answers."""

from dataclasses import replace
from typing import Final, assert_never, final

from refjs.models.proofs import operations
from refjs.models.proofs.drawing import TICK
from refjs.models.proofs.histories import START, History
from refjs.models.proofs.operations import ConsumerOperation, Operation, Reply
from refjs.models.proofs.reference_driver import ReferenceDriver, list_headers
from refjs.models.proofs.state import State, measure_overhead
from refjs.reference.config import MILLISECOND, ConsumerConfig, StreamConfig

Json = dict[str, object]

_STREAM: Final = "S{{u}}"
_PREFIX: Final = "{{u}}."
_PREFIX_SIZE: Final = 9
_NO_ERROR: Final[Json] = {"error": {"$absent": True}}
_EVERYTHING: Final = 100
_PULL_EXPIRY: Final = 50 * MILLISECOND


def _build_request(action: str, body: Json | None, answer: Json) -> Json:
    content = {} if body is None else {"json": body}
    return {"op": "request", "subject": f"$JS.API.{action}", **content, "expect": {"json": answer}}


def _expect_reply(reply: Reply, success: Json) -> Json:
    return {"error": {"err_code": reply.error}} if reply.error else _NO_ERROR | success


def _describe_stream(config: StreamConfig) -> Json:
    names = ("retention", "storage", "discard", "discard_new_per_subject", "max_age", "max_msgs_per_subject")
    settings = {name: getattr(config, name) for name in (*names, "max_msgs", "max_bytes")}
    settings["max_msg_size"] = max(config.max_msg_size - _PREFIX_SIZE, -1)
    window = {"duplicate_window": config.duplicate_window} if config.duplicate_window > MILLISECOND else {}
    return {"name": _STREAM, "subjects": [f"{_PREFIX}>"], **settings, **window}


def _describe_consumer(name: str, config: ConsumerConfig) -> Json:
    timers = () if config.ack_policy == "none" else ("ack_wait", "backoff", "max_deliver", "max_ack_pending")
    settings = {key: getattr(config, key) for key in ("deliver_policy", "opt_start_seq", "ack_policy", *timers)} | {
        "filter_subject": config.filter_subject and _PREFIX + config.filter_subject,
        "filter_subjects": [_PREFIX + each for each in config.filter_subjects],
        "opt_start_time": config.opt_start_time and "{{start}}",
    }
    return {"durable_name": name, **{key: value for key, value in settings.items() if value}}


@final
class _Script:
    """Plays operations on the reference, and collects the steps that do the same on a server."""

    def __init__(self, config: StreamConfig) -> None:
        self._reference = ReferenceDriver(config, START)
        self._ack_subjects: dict[tuple[str, int, int], str] = {}
        self.steps: list[Json] = [
            {"op": "connect"},
            _build_request(f"STREAM.CREATE.{_STREAM}", _describe_stream(config), _NO_ERROR),
        ]

    def read_state(self) -> State:
        """Return the state of the reference."""
        return self._reference.read_state()

    def play(self, operation: Operation) -> None:
        """Add the steps of one operation."""
        before, reply = self.read_state(), self._reference.apply(operation)
        match operation:
            case operations.Publish():
                payload = max(operation.payload - _PREFIX_SIZE, 0)
                self.steps.append(_build_publish(operation._replace(payload=payload), reply))
            case operations.Delete():
                answer = _expect_reply(reply, {})
                self.steps.append(_build_request(f"STREAM.MSG.DELETE.{_STREAM}", {"seq": operation.seq}, answer))
            case operations.Purge(pattern, seq, keep):
                fields = {"filter": pattern and _PREFIX + pattern, "seq": seq, "keep": keep}
                body: Json = {key: value for key, value in fields.items() if value}
                self.steps.append(_build_request(f"STREAM.PURGE.{_STREAM}", body, {"purged": reply.purged}))
            case operations.Wait():
                self.steps.append({"op": "wait", "time": f"{operation.duration // MILLISECOND}ms"})
            case _:
                self._play_on_consumer(operation, before, reply)

    def _play_on_consumer(self, operation: ConsumerOperation, before: State, reply: Reply) -> None:
        target = f"{_STREAM}.{operation.consumer}"
        match operation:
            case operations.CreateConsumer(name, config):
                for message in [each for each in before.messages if each.time == config.opt_start_time][:1]:
                    answer: Json = {"message": {"time": {"$as": "start"}}}
                    self.steps.append(_build_request(f"STREAM.MSG.GET.{_STREAM}", {"seq": message.seq}, answer))
                body: Json = {"stream_name": _STREAM, "config": _describe_consumer(name, config)}
                self.steps.append(_build_request(f"CONSUMER.CREATE.{target}", body, _NO_ERROR))
            case operations.DeleteConsumer():
                self.steps.append(_build_request(f"CONSUMER.DELETE.{target}", None, _NO_ERROR))
            case operations.Pull():
                self._pull(target, operation.batch, reply)
            case operations.Ack():
                self._respond(operation[:3], "+TERM" if operation.terminates else "+ACK")
            case operations.Nak(name, seq, delay):
                self._respond((name, seq), f'-NAK {{"delay":{delay}}}' if delay else "-NAK")
            case operations.InProgress():
                self._respond(operation, "+WPI")
            case _:
                assert_never(operation)

    def _pull(self, target: str, batch: int, reply: Reply) -> None:
        inbox, expected = f"pull{len(self.steps)}", list[Json]()
        for each in reply.deliveries:
            variable = self._ack_subjects[each[:3]] = f"{inbox}_{each.consumer_seq}"
            numbers = rf".*\.{each.num_delivered}\.{each.stream_seq}\.{each.consumer_seq}\.[0-9]{{15,}}\..*"
            expected.append({"reply": {"$regex": numbers, "$as": variable}})
        if len(expected) < batch:  # A request that was only abandoned would reorder the redeliveries (CON-DLV-010).
            expected.append({"status": 408})
        subject, body = f"{{{{u}}}}-{inbox}", {"batch": batch, "expires": _PULL_EXPIRY}
        self.steps += [
            {"op": "sub", "sub": inbox, "subject": subject},
            {"op": "pub", "subject": f"$JS.API.CONSUMER.MSG.NEXT.{target}", "reply": subject, "json": body},
            {"op": "expect", "sub": inbox, "messages": expected},
        ]

    def _respond(self, delivery: tuple[object, ...], text: str) -> None:
        """Respond to the latest delivery whose numbers begin like ``delivery``. Only a faulty core may have made it."""
        for variable in [name for key, name in self._ack_subjects.items() if key[: len(delivery)] == delivery][-1:]:
            self.steps.append({"op": "request", "subject": f"{{{{{variable}}}}}", "text": text, "expect": {"text": ""}})

    def check_state(self) -> None:
        """Add the steps that compare the reported state with that of the reference."""
        state = self.read_state()
        counts = {"messages": len(state.messages), "first_seq": state.first_seq, "last_seq": state.last_seq}
        requests = [_build_request(f"STREAM.INFO.{_STREAM}", None, {"state": counts})]
        for each in state.consumers:
            info: Json = {"num_pending": each.num_pending, "num_ack_pending": len(each.pending)}
            if each.delivered.consumer_seq:  # Before that, the position depends on the storage (CON-POS-014).
                info["ack_floor"] = each.ack_floor._asdict()
            requests.append(_build_request(f"CONSUMER.INFO.{_STREAM}.{each.name}", None, info))
        self.steps += [each | {"eventually": "200ms"} for each in requests]


def _build_publish(publish: operations.Publish, reply: Reply) -> Json:
    headers = list_headers(
        publish._replace(expected_subject=publish.expected_subject and _PREFIX + publish.expected_subject)
    )
    answer = _expect_reply(reply, {"seq": reply.seq, "duplicate": reply.duplicate or {"$absent": True}})
    content = ({"headers": headers} if headers else {}) | {"text": "x" * publish.payload}
    return {"op": "request", "subject": _PREFIX + publish.subject, **content, "expect": {"json": answer}}


def _make_room_for_prefix(history: History) -> History:
    """Scale all sizes, so that each payload can give up the bytes that the prefix adds to its subject."""
    config = history.config
    if config.max_bytes < 0 and config.max_msg_size < 0:
        return history
    overhead = measure_overhead(config, "a")  # Every subject has this length in the scopes that limit sizes.
    scaled = tuple(
        each._replace(payload=2 * each.payload + overhead) if isinstance(each, operations.Publish) else each
        for each in history.operations
    )
    max_msg_size = 2 * config.max_msg_size + overhead if config.max_msg_size > 0 else -1
    return History(replace(config, max_bytes=max(2 * config.max_bytes, -1), max_msg_size=max_msg_size), scaled)


def build_vector(history: History, rule: str, title: str) -> Json:
    """Return a vector that plays ``history``, and then looks at everything that it may have changed."""
    history = _make_room_for_prefix(history)
    script = _Script(history.config)
    for operation in history.operations:
        script.play(operation)
    script.check_state()
    publishes = [each for each in history.operations if isinstance(each, operations.Publish)]
    for msg_id, subject in {each.msg_id: each.subject for each in publishes if each.msg_id}.items():
        script.play(operations.Publish(subject, 0, msg_id))
    for consumer in script.read_state().consumers:
        script.play(operations.Pull(consumer.name, _EVERYTHING))
        if any(each.deadline < script.read_state().now + 2 * TICK for each in consumer.pending):
            script.play(operations.Wait(TICK))
            script.play(operations.Pull(consumer.name, _EVERYTHING))
    return {
        "id": f"{rule}/999",
        "title": title,
        "requirements": [rule],
        "features": ["jetstream"],
        "steps": script.steps,
        "cleanup": [{"op": "request", "subject": f"$JS.API.STREAM.DELETE.{_STREAM}"}],
    }
