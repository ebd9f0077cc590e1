"""Scenes with mirrors and sources, which run in the same way on refjs and on nats-server."""

import re
import time
from base64 import b64decode
from collections.abc import Callable
from typing import Final, final

from refjs.core.wire import headers
from tests.support.requester import Json, Requester

Fields = dict[str, Json]
_TIMEOUT_SECONDS: Final = 12.0
_POLL_SECONDS: Final = 0.02
_IDENTITY: Final = re.compile(rb"(Nats-Stream-Source: [^\r]*) \w{8}\r")
_SOME_TIME_AGO: Final = "2020-01-01T00:00:00Z"


@final
class Stage:
    """A server with streams that copy from one another. ``seen`` holds the observations to compare."""

    def __init__(self, server: Requester) -> None:
        self.server = server
        self.seen: list[Json] = []

    def make(self, name: str, **config: Json) -> None:
        """Create a stream."""
        self.note(self.server.ask(f"STREAM.CREATE.{name}", {"name": name, **config}))

    def update(self, name: str, **config: Json) -> None:
        """Update a stream."""
        self.note(self.server.ask(f"STREAM.UPDATE.{name}", {"name": name, **config}))

    def note(self, answer: Fields) -> None:
        """Record the error or the configuration in a response."""
        self.seen.append(answer.get("error") or answer.get("config"))

    def publish(self, subject: str, body: str = "", **named: str) -> None:
        """Publish a message with headers, and record the response."""
        pairs = [(name.replace("_", "-").encode(), value.encode()) for name, value in named.items()]
        block = headers.build(b"", pairs) if pairs else b""
        self.seen.append(self.server.request(subject, body.encode(), block).decode())

    def await_messages(self, name: str, count: int, last_seq: int) -> None:
        """Wait until a stream holds ``count`` messages up to ``last_seq``, or until the timeout."""
        deadline = time.monotonic() + _TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            state = self.server.ask(f"STREAM.INFO.{name}")["state"]
            assert isinstance(state, dict)
            if (state["messages"], state["last_seq"]) == (count, last_seq):
                return
            time.sleep(_POLL_SECONDS)
        self.seen.append(f"{name} never had {count} messages up to {last_seq}")

    def await_consumers(self, name: str, count: int) -> None:
        """Wait until a stream has ``count`` consumers, or until the timeout."""
        deadline = time.monotonic() + _TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            if self.server.ask(f"CONSUMER.NAMES.{name}")["total"] == count:
                return
            time.sleep(_POLL_SECONDS)
        self.seen.append(f"{name} never had {count} consumers")

    def await_errors(self, mirror: str, sourcing: str) -> None:
        """Wait until both streams report why they cannot copy, or until the timeout."""
        deadline = time.monotonic() + _TIMEOUT_SECONDS
        for name, field in ((mirror, "mirror"), (sourcing, "sources")):
            while "error" not in str(self.server.ask(f"STREAM.INFO.{name}")[field]) and time.monotonic() < deadline:
                time.sleep(_POLL_SECONDS)

    def show(self, *names: str) -> None:
        """Record the contents of the streams and the state of their mirrors and sources."""
        for name in names:
            info = self.server.ask(f"STREAM.INFO.{name}", {"deleted_details": True})
            state = info["state"]
            assert isinstance(state, dict), info
            shown = {key: value for key, value in state.items() if not key.endswith("_ts")}
            if not state["messages"]:  # 2.15.1 sometimes lists sequence 0 as deleted in an empty stream.
                shown = {key: value for key, value in shown.items() if "deleted" not in key}
            self.seen.append(shown)
            sources = info.get("sources", [])
            assert isinstance(sources, list)
            self.seen += [_lasting(each) for each in [info.get("mirror"), *sorted(sources, key=str)]]
            first, last = state["first_seq"], state["last_seq"]
            assert isinstance(first, int)
            assert isinstance(last, int)
            self.seen += [self.message(name, seq) for seq in range(first, last + 1)]

    def message(self, name: str, seq: int) -> Json:
        """Return a stored message without its timestamp and its origin's identity."""
        found = self.server.ask(f"STREAM.MSG.GET.{name}", {"seq": seq}).get("message")
        if not isinstance(found, dict):
            return None
        block = b64decode(str(found.get("hdrs", "")))
        return [seq, found["subject"], _IDENTITY.sub(rb"\1\r", block).decode(), found.get("data")]


def _lasting(info: Json) -> Json:
    """Return the info of a mirror or source without the fields that change over time."""
    if not isinstance(info, dict):
        return info
    return {key: value for key, value in info.items() if key not in ("active", "lag")}


def _origin(stage: Stage) -> None:
    """Create an origin with six messages, of which the second is deleted."""
    stage.make("O", subjects=["o.>"], allow_rollup_hdrs=True, allow_msg_ttl=True)
    stage.publish("o.a", "1")
    stage.publish("o.b", "2")
    stage.publish("o.a", "3", Nats_Msg_Id="i3", Nats_Expected_Last_Sequence="2", Other="x")
    stage.publish("o.c", "4", Nats_TTL="never", Nats_Expected_Stream="O")
    stage.publish("o.b", "5", Nats_Rollup="sub")
    stage.publish("o.a", "")
    stage.server.ask("STREAM.MSG.DELETE.O", {"seq": 3})


def mirrors(stage: Stage) -> None:
    """Mirror with filters, transforms and start positions."""
    _origin(stage)
    forms: dict[str, tuple[Fields, int, int]] = {
        "M0": ({}, 4, 6),
        "M1": ({"filter_subject": "o.a"}, 2, 6),
        "M2": ({"subject_transforms": [{"src": "o.a", "dest": "t.a"}, {"src": "o.c", "dest": ""}]}, 3, 6),
        "M3": ({"subject_transforms": [{"src": "o.*", "dest": "t.{{wildcard(1)}}.z"}]}, 4, 6),
        "M4": ({"opt_start_seq": 5}, 2, 6),
        "M5": ({"opt_start_time": _SOME_TIME_AGO}, 4, 6),
    }
    for name, (form, _, _) in forms.items():
        stage.make(name, mirror={"name": "O", **form})
    for name, (_, count, last) in forms.items():
        stage.await_messages(name, count, last)
    stage.show(*forms)
    stage.publish("o.a", "7")
    stage.await_messages("M0", 5, 7)
    stage.await_messages("M1", 3, 7)
    stage.show("M0", "M1")


def empty_origins(stage: Stage) -> None:
    """Mirror empty and purged origins. A mirror continues at its origin's next sequence."""
    stage.make("N", subjects=["n"], first_seq=10)
    stage.make("P", subjects=["p"])
    for _ in range(3):
        stage.publish("p")
    forms: dict[str, tuple[Fields, int]] = {
        "M0": ({"name": "N"}, 9),
        "M1": ({"name": "P", "filter_subject": "none"}, 0),
        "M2": ({"name": "P", "opt_start_seq": 7}, 6),
        "M3": ({"name": "P", "opt_start_time": "2090-01-01T00:00:00Z"}, 3),
        "M4": ({"name": "P"}, 3),
    }
    for name, (form, last) in forms.items():
        stage.make(name, mirror=form)
        stage.await_messages(name, 3 if name == "M4" else 0, last)
    stage.show(*forms)
    stage.server.ask("STREAM.PURGE.P")
    stage.make("M5", mirror={"name": "P"})
    stage.await_messages("M5", 0, 3)
    stage.publish("p")
    for name, count in (("M4", 4), ("M5", 1)):
        stage.await_messages(name, count, 4)
        stage.show(name)


def mirror_options(stage: Stage) -> None:
    """Mirror into streams that have their own limits and features."""
    _origin(stage)
    forms: dict[str, tuple[Fields, int]] = {
        "M0": ({"max_msgs": 2}, 2),
        "M1": ({"max_msgs_per_subject": 1}, 3),
        "M2": ({"allow_rollup_hdrs": True, "allow_msg_ttl": True}, 4),
        "M3": ({"retention": "interest"}, 0),
        "M4": ({"retention": "workqueue"}, 4),
        "M5": ({"subject_transform": {"src": "o.*", "dest": "s.{{wildcard(1)}}"}}, 4),
        "M6": ({"storage": "memory", "deny_delete": True, "deny_purge": True, "duplicate_window": 10**9}, 4),
    }
    for name, (form, _) in forms.items():
        stage.make(name, mirror={"name": "O"}, **form)
    for name, (_, count) in forms.items():
        stage.await_messages(name, count, 6)
    stage.show(*forms)


def sources(stage: Stage) -> None:
    """Source one origin in several ways, and source a copy of it."""
    _origin(stage)
    forms: dict[str, tuple[Fields, int]] = {
        "S0": ({}, 4),
        "S1": ({"filter_subject": "o.a"}, 2),
        "S2": ({"subject_transforms": [{"src": "o.a", "dest": "t.a"}, {"src": "o.c", "dest": ""}]}, 3),
        "S3": ({"subject_transforms": [{"src": "o.*", "dest": "t.{{wildcard(1)}}.z"}]}, 4),
        "S4": ({"opt_start_seq": 5}, 2),
        "S5": ({"opt_start_time": _SOME_TIME_AGO}, 4),
    }
    for name, (form, _) in forms.items():
        stage.make(name, sources=[{"name": "O", **form}])
    for name, (_, count) in forms.items():
        stage.await_messages(name, count, count)
    stage.make("C", sources=[{"name": "S1", "filter_subject": "o.*"}], subjects=["c"])
    stage.await_messages("C", 2, 2)
    stage.publish("c", "own", Nats_Msg_Id="i3")
    stage.publish("c", "own", Nats_Msg_Id="i3")
    stage.publish("c", "forged", Nats_Stream_Source="O 1 > > o.a")
    stage.show(*forms, "C")


def source_options(stage: Stage) -> None:
    """Source into streams that have their own limits and features."""
    _origin(stage)
    forms: dict[str, tuple[Fields, int, int]] = {
        "S0": ({"max_msgs": 2}, 2, 4),
        "S1": ({"max_msgs_per_subject": 1}, 3, 4),
        "S2": ({"allow_rollup_hdrs": True, "allow_msg_ttl": True}, 4, 4),
        "S3": ({"retention": "workqueue", "first_seq": 10}, 4, 13),
        "S4": ({"subject_transform": {"src": "o.*", "dest": "s.{{wildcard(1)}}"}}, 4, 4),
    }
    for name, (form, _, _) in forms.items():
        stage.make(name, sources=[{"name": "O"}], **form)
    for name, (_, count, last) in forms.items():
        stage.await_messages(name, count, last)
    stage.show(*forms)


def duplicates(stage: Stage) -> None:
    """Copy messages with the same IDs from two origins."""
    for name in ("O", "Q"):
        stage.make(name, subjects=[f"{name}.*"])
        for number in range(3):
            stage.publish(f"{name}.{number}", name, Nats_Msg_Id=f"i{number}")
    stage.make("S0", sources=[{"name": "O"}], duplicate_window=10**11)
    stage.await_messages("S0", 3, 3)
    stage.update("S0", sources=[{"name": "O"}, {"name": "Q"}], duplicate_window=10**11)
    stage.publish("Q.9", "new")
    stage.await_messages("S0", 4, 4)
    stage.make("S1", sources=[{"name": "O"}])
    stage.await_messages("S1", 3, 3)
    stage.update("S1", sources=[{"name": "O"}, {"name": "Q"}])
    stage.await_messages("S1", 7, 7)
    stage.show("S0", "S1")


def full_streams(stage: Stage) -> None:
    """Source into a full stream, which delays the messages until it has room."""
    _origin(stage)
    stage.make("S", sources=[{"name": "O"}], discard="new", max_msgs=3)
    stage.await_messages("S", 3, 3)
    stage.server.ask("STREAM.MSG.DELETE.S", {"seq": 1})
    stage.await_messages("S", 3, 4)
    stage.show("S")


def promotion(stage: Stage) -> None:
    """Promote a mirror to an ordinary stream, and try other updates of its ``mirror`` setting."""
    _origin(stage)
    stage.make("M", mirror={"name": "O"})
    stage.await_messages("M", 4, 6)
    stage.update("M", mirror={"name": "O", "filter_subject": "o.a"})
    stage.update("M", mirror={"name": "O"}, description="still one")
    stage.update("M", subjects=["m"])
    stage.publish("o.a", "not copied any more")
    stage.publish("m", "own")
    stage.update("M", mirror={"name": "O"})
    stage.show("M")


def changed_sources(stage: Stage) -> None:
    """Add a source, remove it and add it again."""
    for name in ("O", "Q"):
        stage.make(name, subjects=[f"{name}.*"])
        stage.publish(f"{name}.1", "first")
    stage.make("S", sources=[{"name": "O"}])
    stage.await_messages("S", 1, 1)
    stage.update("S", sources=[{"name": "O"}, {"name": "Q"}])
    stage.await_messages("S", 2, 2)
    stage.update("S", sources=[{"name": "Q"}])
    stage.publish("O.2", "second")
    stage.publish("Q.2", "second")
    stage.await_messages("S", 3, 3)
    stage.update("S", sources=[{"name": "Q"}, {"name": "O"}])
    stage.await_messages("S", 4, 4)
    stage.show("S")


def purged_mirrors(stage: Stage) -> None:
    """Delete and purge on both sides of a mirror."""
    _origin(stage)
    stage.make("M", mirror={"name": "O"})
    stage.await_messages("M", 4, 6)
    stage.note(stage.server.ask("STREAM.MSG.DELETE.M", {"seq": 4}))
    stage.note(stage.server.ask("STREAM.PURGE.M", {"filter": "o.a"}))
    stage.note(stage.server.ask("STREAM.PURGE.O", {"seq": 100}))
    stage.publish("o.z", "at 100")
    stage.await_messages("M", 2, 100)
    stage.server.ask("STREAM.MSG.DELETE.M", {"seq": 5})
    stage.show("M")


def missing_origins(stage: Stage) -> None:
    """Copy from an origin that does not exist, which is reported as an error."""
    stage.make("M", mirror={"name": "NIX"})
    stage.make("S", sources=[{"name": "NIX", "filter_subject": "a"}])
    stage.await_errors("M", "S")
    stage.show("M", "S")


def consumers_of_others(stage: Stage) -> None:
    """Copy through existing consumers. Only those with the ack policy ``flow_control`` are accepted."""
    stage.make("O", subjects=["o"])
    stage.publish("o", "1")
    push: Fields = {"flow_control": True, "idle_heartbeat": 10**9}
    for name, more in (("none", {}), ("flow_control", {"max_ack_pending": 10})):
        config: Json = {"durable_name": name, "deliver_subject": f"d.{name}", "ack_policy": name, **push, **more}
        stage.note(stage.server.ask(f"CONSUMER.DURABLE.CREATE.O.{name}", {"stream_name": "O", "config": config}))
    unfit: Json = {"name": "O", "consumer": {"name": "none", "deliver_subject": "d.none"}}
    stage.make("M", mirror=unfit)
    stage.make("S", sources=[unfit])
    stage.await_errors("M", "S")
    stage.show("M", "S")
    for number in (1, 2):
        stage.make("F", mirror={"name": "O", "consumer": {"name": "flow_control", "deliver_subject": "d.flow_control"}})
        stage.await_messages("F", number, number)
        stage.show("F")
        stage.server.ask("STREAM.DELETE.F")
        stage.publish("o", "2")


def kept_until_copied(stage: Stage) -> None:
    """Copy from interest and work queue streams, which keep messages only until they are consumed."""
    for retention in ("interest", "workqueue"):
        name = retention[:1].upper()
        stage.make(name, subjects=[f"{name}.*"], retention=retention)
        stage.make(f"M{name}", mirror={"name": name})
        stage.make(f"S{name}", sources=[{"name": name, "filter_subject": f"{name}.1"}])
        stage.await_consumers(name, 2)
        for number in range(3):
            stage.publish(f"{name}.{number}", str(number))
        stage.await_messages(f"M{name}", 3, 3)
        stage.await_messages(f"S{name}", 1, 1)
        stage.await_messages(name, 0, 3)
        stage.show(name, f"M{name}", f"S{name}")
        stage.server.ask(f"STREAM.DELETE.M{name}")
        stage.server.ask(f"STREAM.DELETE.S{name}")
        stage.await_consumers(name, 0)


def counters(stage: Stage) -> None:
    """Aggregate the counters of several streams, and aggregate those sums."""
    for name in ("A", "B"):
        stage.make(name, subjects=[f"{name}.*"], allow_msg_counter=True)
        for increment in ("5", "+7"):
            stage.publish(f"{name}.x", Nats_Incr=increment)
        stage.publish(f"{name}.y", Nats_Incr="-3")
    transforms: dict[str, Json] = {name: [{"src": f"{name}.*", "dest": "t.{{wildcard(1)}}"}] for name in ("A", "B")}
    stage.make(
        "T", sources=[{"name": "A", "subject_transforms": transforms["A"]}], subjects=["t.*"], allow_msg_counter=True
    )
    stage.await_messages("T", 3, 3)
    stage.publish("t.x", Nats_Incr="1000")
    both: list[Json] = [{"name": name, "subject_transforms": transforms[name]} for name in ("A", "B")]
    stage.update("T", sources=both, subjects=["t.*"], allow_msg_counter=True)
    stage.await_messages("T", 7, 7)
    stage.server.ask("STREAM.PURGE.A")
    stage.publish("A.x", Nats_Incr="2")
    stage.await_messages("T", 8, 8)
    stage.make("U", sources=[{"name": "T"}], allow_msg_counter=True)
    stage.make("P", sources=[{"name": "T"}])
    stage.make("M", mirror={"name": "T"})
    for name in ("U", "P", "M"):
        stage.await_messages(name, 8, 8)
    stage.show("T", "U", "P", "M")


def republished_copies(stage: Stage) -> None:
    """Republish copied messages. Other streams accept mirrored messages and reject sourced ones."""
    stage.make("O", subjects=["o.>"])
    for name, kind in (("M", "mirror"), ("S", "sources")):
        origin: Json = {"name": "O"} if kind == "mirror" else [{"name": "O"}]
        stage.make(f"R{name}", subjects=[f"r{name}.>"])
        stage.make(name, republish={"src": "o.*", "dest": f"r{name}.{{{{wildcard(1)}}}}"}, **{kind: origin})
    stage.make("L", sources=[{"name": "O"}], republish={"src": "o.*", "dest": "o.again.$1"})
    stage.publish("o.a", "1")
    stage.publish("o.b", "2")
    stage.await_messages("RM", 2, 2)
    for name in ("S", "L"):
        stage.await_messages(name, 2, 2)
    stage.show("O", "M", "S", "L", "RS")


def mapped_copies(stage: Stage) -> None:
    """Transform the subjects of copies with every function that is not random."""
    stage.make("O", subjects=["o.>"])
    for subject in ("o.a.b-c-d", "o.long-name.x", "o.12.-"):
        stage.publish(subject)
    functions = (
        "{{wildcard(1)}}.{{wildcard(2)}}", "{{partition(5,1,2)}}.$1", "{{splitfromleft(1,1)}}",
        "{{splitfromright(1,1)}}", "{{slicefromleft(2,2)}}", "{{slicefromright(2,2)}}", "{{split(2,-)}}",
        "{{left(1,1)}}", "{{right(1,1)}}",
    )  # fmt: skip
    for number, function in enumerate(functions):
        transform: Json = {"src": "o.*.*", "dest": f"t.{function}.$1.$2"}
        stage.make(f"S{number}", sources=[{"name": "O", "subject_transforms": [transform]}])
        stage.make(f"M{number}", mirror={"name": "O", "subject_transforms": [transform]})
    for number in range(len(functions)):
        for name in (f"S{number}", f"M{number}"):
            stage.await_messages(name, 3, 3)
            stage.show(name)


def recreated_origins(stage: Stage) -> None:
    """Delete and recreate an origin. A source starts again. The caller examines the mirror ``M``, which differs."""
    stage.make("O", subjects=["o"])
    for _ in range(3):
        stage.publish("o", "old")
    stage.make("S", sources=[{"name": "O"}])
    stage.make("M", mirror={"name": "O"})
    stage.await_messages("S", 3, 3)
    stage.await_messages("M", 3, 3)
    stage.server.ask("STREAM.DELETE.O")
    stage.make("O", subjects=["o"])
    for _ in range(4):
        stage.publish("o", "new")
    for _ in range(4):  # Each round waits for the ordinary timeout.
        stage.await_messages("S", 7, 7)
    stage.seen = [each for each in stage.seen if "never had" not in str(each)]
    stage.show("S")


SCENES: Final[list[Callable[[Stage], None]]] = [
    mirrors,
    empty_origins,
    mirror_options,
    sources,
    source_options,
    duplicates,
    full_streams,
    promotion,
    changed_sources,
    purged_mirrors,
    missing_origins,
    consumers_of_others,
    kept_until_copied,
    counters,
    republished_copies,
    mapped_copies,
]
