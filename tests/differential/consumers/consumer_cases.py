"""Consumer scripts that give the same results on refjs and nats-server, each with the rules that it covers."""

from collections.abc import Callable
from typing import Final, NamedTuple

from refjs.conform.language.matching import Json
from refjs.core.types.units import MILLISECOND
from tests.support.stream_scenario import Scenario


class Case(NamedTuple):
    """One script."""

    write: Callable[[], Scenario]
    requirements: tuple[str, ...]

    @property
    def name(self) -> str:
        """The name of the function that builds the script."""
        return self.write.__name__


def _ms(time: int) -> int:
    return time * MILLISECOND


def _grouped(policy: str, timeout: int = 0, ack_wait: int = 30_000) -> Scenario:
    """Start a script with a consumer that has one priority group."""
    script = Scenario()
    script.consumer(
        priority_policy=policy, priority_groups=["g"], priority_timeout=_ms(timeout), ack_wait=_ms(ack_wait)
    )
    return script


def _ask(script: Scenario, lane: str, batch: int = 1, **body: Json) -> None:
    """Send a pull request as a member of the group."""
    script.pull(lane, "C", {"batch": batch, "group": "g", "expires": _ms(1500), **body})


# -- priority groups


def overflow_waits_for_a_backlog() -> Scenario:
    """A request whose threshold is not reached is skipped, and keeps its place in the queue."""
    script = _grouped("overflow")
    _ask(script, "late", 9, min_pending=3)
    script.publish(4)
    script.info()
    for lane in ("a", "b"):
        _ask(script, lane, 3)
    script.publish(4)
    script.info()
    script.publish(5)
    script.info()
    return script


def overflow_waits_for_acks() -> Scenario:
    """Pending acks can satisfy an overflow request, as a backlog can."""
    script = _grouped("overflow")
    script.publish(6)
    _ask(script, "late", 5, min_ack_pending=2)
    _ask(script, "a")
    script.info()
    _ask(script, "b")
    script.info()
    script.ack(0)
    script.ack(1)
    script.publish()
    script.info()
    return script


def overflow_redeliveries() -> Scenario:
    """A redelivery counts as part of the backlog."""
    script = _grouped("overflow", ack_wait=300)
    script.publish(2)
    _ask(script, "a", 2)
    _ask(script, "one", 2, min_pending=1)
    _ask(script, "acks", 2, min_ack_pending=1)
    script.wait(500)
    script.info()
    return script


def overflow_without_waiting() -> Scenario:
    """A ``no_wait`` request is ended if its threshold is not reached."""
    script = _grouped("overflow")
    script.publish()
    _ask(script, "waits", 1, no_wait=True, min_pending=5)
    script.pull("leaves", "C", {"batch": 1, "group": "g", "no_wait": True, "min_pending": 5})
    script.pull("bare")
    script.pull("number", text="1")
    script.info()
    return script


def prioritized_serves_lower_numbers_first() -> Scenario:
    """Requests with equal priority take turns. Higher numbers are served only if no lower one is waiting."""
    script = _grouped("prioritized")
    for lane, priority in (("two", 2), ("one", 1), ("another", 1), ("zero", 0), ("nine", 9)):
        _ask(script, lane, 2, priority=priority)
    script.publish(10)
    script.info()
    return script


def pinned_client_is_served_alone() -> Scenario:
    """Only the pinned client is served until it times out. Then another is pinned, and the first is notified."""
    script = _grouped("pinned_client", 400)
    script.listen("advisories", "$JS.EVENT.ADVISORY.CONSUMER.*.%S.C")
    _ask(script, "a", 5)
    _ask(script, "b", 5)
    script.wait(50)
    script.publish(2)
    script.info()
    script.wait(500)
    script.info()
    script.publish(2)
    script.info()
    return script


def request_with_the_pin_id_keeps_the_pin() -> Scenario:
    """A request with the pin ID keeps the pin. A request with another ID is rejected immediately."""
    script = _grouped("pinned_client", 500)
    script.publish()
    _ask(script, "a")
    script.wait(20)
    _ask(script, "stranger", 1, id="nobody")
    _ask(script, "again", 2, id="{a}")
    _ask(script, "once more", 2, id="{a}")
    _ask(script, "b", 2)
    script.publish(4)
    script.info()
    script.wait(300)
    _ask(script, "still", 1, id="{a}")
    script.wait(300)
    script.info()
    script.wait(400)
    script.info()
    return script


def request_with_an_unknown_pin_id_waits_for_a_message() -> Scenario:
    """A request with an unknown pin ID waits until there is a message."""
    script = _grouped("pinned_client", 400)
    _ask(script, "stranger", 1, id="nobody")
    script.wait(50)
    script.info()
    _ask(script, "a")
    script.publish()
    script.info()
    return script


def unpin_lets_the_next_client_be_pinned() -> Scenario:
    """UNPIN lets the next client be pinned, and is rejected if it names no group."""
    script = _grouped("pinned_client", 900)
    script.listen("advisories", "$JS.EVENT.ADVISORY.CONSUMER.*.%S.C")
    _ask(script, "a", 3)
    _ask(script, "b", 3)
    script.publish()
    for body in ({"group": "g"}, {"group": "x"}, {"group": "a b"}, {"group": ""}, {"group": 1}, {}, None):
        script.api("CONSUMER.UNPIN.%S.C", body)
    script.api("CONSUMER.UNPIN.%S.D", {"group": "g"})
    script.api("CONSUMER.UNPIN.%T.C", {"group": "g"})
    script.publish(2)
    script.info()
    return script


def priority_policy_determines_the_valid_request_fields() -> Scenario:
    """The fields that a pull request may have depend on the priority policy."""
    script = Scenario()
    for policy in ("overflow", "pinned_client", "prioritized"):
        script.consumer(policy, priority_policy=policy, priority_groups=["g", "h"])
    script.consumer("none")
    for name in ("none", "overflow", "pinned_client", "prioritized"):
        for body in (
            {"batch": 1, "no_wait": True},
            {"group": "x", "no_wait": True},
            {"group": "h", "no_wait": True},
            {"group": "g", "no_wait": True, "min_pending": 1},
            {"group": "g", "no_wait": True, "min_ack_pending": 1},
            {"group": "g", "no_wait": True, "id": "x"},
            {"group": "g", "no_wait": True, "priority": 10},
            {"priority": -1, "id": "x", "min_pending": 1},
        ):
            script.pull("", name, body)
    return script


# -- reset


def reset_to_the_ack_floor() -> Scenario:
    """Unacknowledged messages are delivered again as first deliveries."""
    script = Scenario()
    script.publish(6)
    script.consumer()
    script.pull(text="3")
    script.ack(0)
    script.api("CONSUMER.RESET.%S.C")
    script.info()
    script.pull(text="3")
    script.ack(0)
    script.ack(4, lane="ack")
    script.info()
    return script


def reset_to_a_sequence() -> Scenario:
    """A reset can go forwards, backwards and beyond the end. Waiting requests get the available messages."""
    script = Scenario()
    script.publish(6)
    script.consumer()
    script.pull("first", text="3")
    for seq in (5, 0, 1, 20, 0):
        script.api("CONSUMER.RESET.%S.C", {"seq": seq})
        script.pull(text="2")
        script.info()
    script.publish()
    script.info()
    return script


def reset_outside_the_deliver_policy_is_rejected() -> Scenario:
    """A consumer can be reset only to a position at which its deliver policy allows it to start."""
    script = Scenario()
    script.publish(6)
    script.consumer("new", deliver_policy="new")
    script.consumer("last", deliver_policy="last")
    script.consumer("each", deliver_policy="last_per_subject", filter_subject="%.a")
    script.consumer("third", deliver_policy="by_start_sequence", opt_start_seq=3)
    for name in ("new", "last", "each", "third"):
        for body in (None, {"seq": 2}, {"seq": 5}, {"seq": -1}, {"seq": "a"}, {"x": 1}):
            script.api(f"CONSUMER.RESET.%S.{name}", body)
        script.info(name)
    script.api("CONSUMER.RESET.%S.new", text="x")
    return script


def reset_of_a_push_consumer() -> Scenario:
    """The subscriber immediately receives all messages again."""
    script = Scenario()
    script.publish(3)
    script.consumer(deliver_subject="d.%")
    script.listen("push", "d.%")
    script.api("CONSUMER.RESET.%S.C")
    script.api("CONSUMER.RESET.%S.C", {"seq": 3})
    script.info()
    return script


# -- acknowledgement by flow control


def flow_control_acknowledges() -> Scenario:
    """A flow control response acknowledges all messages up to the delivery that it names."""
    script = Scenario(retention="workqueue")
    script.consumer(ack_policy="flow_control", deliver_subject="d.%", max_ack_pending=3)
    script.listen("push", "d.%")
    script.publish(8)
    for seq in (2, 5, 6):
        script.confirm("push", seq, seq)
        script.info()
    script.api("STREAM.INFO.%S")
    script.ack(0, lane="ack")
    script.wait(1200)
    script.info()
    return script


def flow_control_response_without_sequences_acks_nothing() -> Scenario:
    """A response without sequences acknowledges nothing, and the next heartbeat repeats the request."""
    script = Scenario()
    script.consumer(ack_policy="flow_control", deliver_subject="d.%", max_ack_pending=3)
    script.listen("push", "d.%")
    script.publish(4)
    script.confirm("push")
    script.info()
    script.wait(1100)
    script.confirm("push", 3, 3)
    script.info()
    return script


CASES: Final = (
    Case(overflow_waits_for_a_backlog, ("CON-PRI-002",)),
    Case(overflow_waits_for_acks, ("CON-PRI-002",)),
    Case(overflow_redeliveries, ("CON-PRI-002",)),
    Case(overflow_without_waiting, ("CON-PRI-001", "CON-PRI-002")),
    Case(prioritized_serves_lower_numbers_first, ("CON-PRI-007",)),
    Case(pinned_client_is_served_alone, ("CON-PRI-003", "CON-PRI-004", "CON-PRI-006", "EVT-ADV-008")),
    Case(request_with_the_pin_id_keeps_the_pin, ("CON-PRI-003", "CON-PRI-004")),
    Case(request_with_an_unknown_pin_id_waits_for_a_message, ("CON-PRI-003",)),
    Case(unpin_lets_the_next_client_be_pinned, ("CON-PRI-004", "CON-PRI-005", "ERR-10160", "EVT-ADV-008")),
    Case(priority_policy_determines_the_valid_request_fields, ("CON-PRI-001",)),
    Case(reset_to_the_ack_floor, ("CON-RST-001",)),
    Case(reset_to_a_sequence, ("CON-RST-001",)),
    Case(reset_outside_the_deliver_policy_is_rejected, ("CON-RST-002", "ERR-10204")),
    Case(reset_of_a_push_consumer, ("CON-RST-001",)),
    Case(flow_control_acknowledges, ("CON-PSH-007", "CON-CFG-030")),
    Case(flow_control_response_without_sequences_acks_nothing, ("CON-PSH-007",)),
)
