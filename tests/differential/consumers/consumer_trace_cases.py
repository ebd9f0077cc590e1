"""Consumer behaviour that random traces revealed, as small scripts with the same results on refjs and nats-server."""

from __future__ import annotations

from typing import Final

from refjs.conform.matching import Json
from refjs.types.units import MILLISECOND
from tests.differential.consumers.consumer_cases import Case
from tests.support.stream_scenario import Scenario

_ADVISORIES: Final = "$JS.EVENT.ADVISORY.CONSUMER.*.%S.*"


def _ms(time: int) -> int:
    return time * MILLISECOND


def _delivered(count: int, batch: int, **config: Json) -> Scenario:
    """Start a script with ``count`` messages and the consumer ``C``, which has delivered ``batch`` of them."""
    script = Scenario()
    script.listen("any advisory", _ADVISORIES)
    script.publish(count)
    script.consumer("C", "", **config)
    script.pull("first", body={"batch": batch})
    return script


# -- requests that wait


def who_would_not_wait_may_wait_for_acks() -> Scenario:
    """A partly served ``no_wait`` request waits at ``max_ack_pending`` until any request's heartbeat or expiry."""
    script = Scenario()
    script.publish()
    for name, beat in (("C", 0), ("D", 300)):
        script.consumer(name, max_ack_pending=1)
        body: dict[str, Json] = {"batch": 5, "no_wait": True, "expires": _ms(1500)}
        script.pull(f"part {name}", name, {**body, "idle_heartbeat": _ms(beat)} if beat else body)
    script.pull("other", "C", {"batch": 1, "expires": _ms(500)})
    script.wait(1600)
    return script


def who_waits_for_acks_learns_of_a_pause() -> Scenario:
    """During a pause, a request stops waiting for acks when a new message or request could have caused a delivery."""
    script = Scenario()
    script.publish(2)
    for name in ("C", "D", "E"):
        script.consumer(name, max_ack_pending=1)
        script.pull(f"part {name}", name, {"batch": 5, "no_wait": True, "expires": _ms(1500)})
        script.api(f"CONSUMER.PAUSE.%S.{name}", {"pause_until": "{@1100}"})
    script.wait(200)
    script.pull("other", "D", {"batch": 1, "expires": _ms(900)})
    script.ack(0, "-NAK", name="E")
    script.wait(200)
    script.info()
    script.wait(200)
    script.publish()
    script.wait(700)
    return script


def nothing_is_there_though_acks_are_open() -> Scenario:
    """A ``no_wait`` request gets "no messages" in preference to the error for ``max_waiting``."""
    script = _delivered(1, 1, max_waiting=1)
    script.pull("waits", body={"batch": 1, "expires": _ms(900)})
    script.pull("none", body={"batch": 1, "no_wait": True})
    script.pull("full", body={"batch": 1, "no_wait": True, "expires": _ms(300)})
    return script


def who_left_keeps_its_place_for_a_second() -> Scenario:
    """A full queue is searched for requests without interest only if it has not changed for a second."""
    script = Scenario()
    for name, time in (("C", 300), ("D", 1300)):
        script.consumer(name, max_waiting=1)
        script.pull(f"gone {name}", name, {"batch": 1, "expires": _ms(3000)})
        script.leave(f"gone {name}")
        script.wait(time)
        for lane in ("next", "last"):
            script.pull(f"{lane} {name}", name, {"batch": 1, "expires": _ms(900)})
    return script


def who_left_is_dropped_where_somebody_joins() -> Scenario:
    """A new request or a heartbeat makes the consumer drop the requests that have no interest."""
    script = Scenario()
    script.consumer(max_waiting=2)
    script.pull("gone", body={"batch": 1, "expires": _ms(3000)})
    script.leave("gone")
    for lane in ("second", "third", "fourth"):
        script.pull(lane, body={"batch": 1, "expires": _ms(900)})
    return script


def who_left_asks_for_nothing() -> Scenario:
    """The status "Requests Pending" counts only the requests whose inbox still has a subscriber."""
    script = _delivered(2, 1, max_ack_pending=1, max_waiting=1)
    script.pull("gone", body={"batch": 3, "expires": _ms(2000)})
    script.leave("gone")
    script.pull("there", body={"batch": 1, "no_wait": True, "expires": _ms(400)})
    script.info()
    return script


def nothing_is_given_up_for_who_left() -> Scenario:
    """An expiring request makes the consumer drop those without interest, so none triggers the max deliver check."""
    script = Scenario()
    script.listen("any advisory", _ADVISORIES)
    script.publish()
    script.consumer(max_deliver=2, ack_wait=_ms(400), max_ack_pending=1)
    script.pull("ends", body={"batch": 5, "expires": _ms(650)})
    script.pull("leaves", body={"batch": 3})
    script.wait(450)
    script.leave("leaves")
    script.wait(700)
    script.info()
    script.pull("next", body={"batch": 1, "no_wait": True})
    return script


# -- priority groups


def a_stranger_is_refused_first() -> Scenario:
    """A request with the wrong pin ID gets that error first, whatever other requests are waiting."""
    script = Scenario()
    script.publish(2)
    script.consumer(max_waiting=1, priority_policy="pinned_client", priority_groups=["g"], priority_timeout=_ms(60_000))
    script.pull("pinned", body={"batch": 1, "group": "g"})
    script.pull("waits", body={"batch": 3, "group": "g"})
    script.pull("beats", body={"batch": 1, "group": "g", "id": "x", "expires": _ms(900), "idle_heartbeat": _ms(200)})
    script.pull("hurries", body={"batch": 1, "group": "g", "id": "x", "no_wait": True})
    return script


def room_for_one_more_is_room() -> Scenario:
    """An ineligible ``no_wait`` request ends immediately if ``max_ack_pending`` allows one more delivery."""
    script = Scenario()
    script.publish(3)
    script.consumer(max_ack_pending=2, priority_policy="overflow", priority_groups=["g"])
    body: dict[str, Json] = {"batch": 5, "group": "g", "min_pending": 3, "no_wait": True}
    script.pull("one", body={**body, "expires": _ms(900)})
    script.wait(1000)
    return script


def a_pinned_client_is_served_alone_under_any_policy() -> Scenario:
    """Other clients wait for the pin to time out, even though the policy no longer pins clients."""
    script = Scenario()
    script.publish(4)
    script.consumer(priority_policy="pinned_client", priority_groups=["g"], priority_timeout=_ms(700))
    script.pull("pinned", body={"batch": 2, "group": "g"})
    for policy in ("overflow", "none"):
        groups: list[Json] = ["g"] if policy == "overflow" else []
        script.consumer(priority_policy=policy, priority_groups=groups)
        script.pull(f"waits {policy}", body={"batch": 1, "group": "g", "expires": _ms(1500)})
    script.wait(1000)
    return script


def each_message_names_its_own_client() -> Scenario:
    """Among messages that are sent together, each shows whether its client was pinned when it was selected."""
    script = Scenario()
    script.consumer(priority_policy="pinned_client", priority_groups=["g"], pause_until="{@400}")
    script.publish(3)
    script.pull("nameless", text="1")
    script.pull("pinned", body={"batch": 2, "group": "g"})
    script.wait(600)
    return script


def without_acks_none_are_open() -> Scenario:
    """A request with ``min_ack_pending`` is never served by a consumer without acks."""
    script = Scenario()
    script.publish(3)
    script.consumer(ack_policy="none", priority_policy="overflow", priority_groups=["g"])
    script.pull("never", body={"batch": 1, "group": "g", "min_ack_pending": 1, "expires": _ms(400)})
    script.pull("at once", body={"batch": 2, "group": "g"})
    script.wait(500)
    return script


def who_is_passed_over_goes_last() -> Scenario:
    """A request whose threshold is not reached at its turn moves to the back of the queue."""
    script = Scenario()
    script.consumer(priority_policy="overflow", priority_groups=["g"])
    script.pull("picky", body={"batch": 1, "group": "g", "min_ack_pending": 1})
    for lane in ("second", "third"):
        script.pull(lane, body={"batch": 1, "group": "g"})
    script.publish(3)
    return script


def the_last_one_is_too_small() -> Scenario:
    """If the last request in the queue is rejected because a message is too large, the first moves to the back."""
    script = Scenario()
    script.consumer(priority_policy="overflow", priority_groups=["g"])
    for lane in ("first", "second", "third"):
        script.pull(lane, body={"batch": 1, "group": "g", "min_ack_pending": 1})
    script.pull("small", body={"batch": 1, "group": "g", "max_bytes": 20})
    script.publish()
    script.pull("any", body={"batch": 1, "group": "g"})
    script.publish(3)
    return script


def who_waits_already_keeps_its_turn() -> Scenario:
    """Waiting requests are not sorted when the policy becomes prioritized. Later requests are inserted among them."""
    script = Scenario()
    for name, policy in (("C", "overflow"), ("D", "none")):
        groups: dict[str, Json] = {} if policy == "none" else {"priority_policy": policy, "priority_groups": ["g"]}
        script.consumer(name, "", **groups)
        for priority in (5, 1, 3):
            script.pull(f"{name}{priority}", name, {"batch": 1, "group": "g", "priority": priority})
        script.consumer(name, priority_policy="prioritized", priority_groups=["g"])
        for priority in (0, 2, 9):
            script.pull(f"late {name}{priority}", name, {"batch": 1, "group": "g", "priority": priority})
    script.publish(6)
    return script


def a_priority_counts_though_nobody_asked_for_it() -> Scenario:
    """A request from before the policy became prioritized keeps its priority. A plain request is served last."""
    script = Scenario()
    script.consumer()
    script.pull("five", body={"batch": 1, "priority": 5})
    script.pull("none", text="1")
    script.consumer(priority_groups=["g"], priority_policy="prioritized")
    for priority in (9, 0):
        script.pull(f"late {priority}", body={"group": "g", "batch": 1, "priority": priority})
    script.publish(5)
    return script


def what_nobody_may_have_is_put_back() -> Scenario:
    """A redelivery for which no waiting request is eligible moves behind the other due redeliveries."""
    script = Scenario()
    script.publish(3)
    script.consumer(priority_policy="overflow", priority_groups=["g"])
    script.pull("first", body={"batch": 3, "group": "g"})
    script.pull("picky", body={"batch": 1, "group": "g", "min_pending": 9, "expires": _ms(900)})
    for nth in range(3):
        script.ack(nth, "-NAK")
    script.wait(50)
    script.pull("again", body={"batch": 3, "group": "g"})
    return script


def what_does_not_fit_is_put_back() -> Scenario:
    """A redelivery that is too large for the request moves behind the other due redeliveries."""
    script = Scenario()
    for count, text in ((1, "x"), (1, "x" * 90), (2, "x")):
        script.publish(count, text=text)
    script.consumer(ack_wait=_ms(150))
    script.pull("first", body={"batch": 4})
    script.wait(250)
    script.pull("small", body={"batch": 2, "max_bytes": 120})
    script.pull("rest", body={"batch": 3})
    return script


# -- acknowledgements


def a_refusal_with_a_delay_counts_the_back_off() -> Scenario:
    """A nak delay is added to the growth of the backoff since the first delivery."""
    script = Scenario()
    script.publish()
    script.consumer(backoff=[_ms(200), _ms(700)])
    script.pull("all", body={"batch": 9})
    script.wait(300)
    script.ack(1, f'-NAK {{"delay":{_ms(150)}}}')
    script.wait(1800)
    return script


def a_refusal_from_before_a_reset() -> Scenario:
    """A nak is valid up to the next consumer sequence. A nak with a later sequence is ignored."""
    script = _delivered(2, 2)
    for _ in range(2):
        script.ack(1, "-NAK")
        script.pull(body={"batch": 1})
    script.api("CONSUMER.RESET.%S.C")
    script.pull("again", body={"batch": 2})
    script.ack(-1, "-NAK", "late")
    script.pull("none", body={"batch": 1, "no_wait": True, "expires": _ms(300)})
    script.wait(400)
    script.info()
    return script


def a_refusal_below_the_ack_floor() -> Scenario:
    """Acking a redelivery does not ack a later message, but a nak of that message's first delivery is ignored."""
    script = _delivered(2, 2, ack_policy="all")
    script.ack(0, "-NAK")
    script.pull("again", body={"batch": 1})
    script.ack(-1)
    script.ack(1, "-NAK", "late")
    script.pull("none", body={"batch": 1, "no_wait": True, "expires": _ms(300)})
    script.wait(400)
    script.info()
    return script


def given_up_under_another_limit() -> Scenario:
    """The actual delivery count is reported under any new limit. With a limit of 1, info counts no redeliveries."""
    script = _delivered(1, 2, max_deliver=4, ack_wait=_ms(200))
    script.wait(350)
    script.consumer(max_deliver=1, ack_wait=_ms(200))
    script.wait(400)
    script.info()
    script.consumer(max_deliver=4, ack_wait=_ms(200))
    return script


def a_limit_below_what_was_delivered() -> Scenario:
    """A message delivered more often than the new limit allows is given up when its ack wait expires."""
    script = Scenario()
    script.listen("any advisory", _ADVISORIES)
    script.publish()
    for name, limit in (("C", 2), ("D", 3)):
        script.consumer(name, ack_wait=_ms(150))
        for _ in range(3):
            script.pull(name=name, body={"batch": 1})
            script.wait(170)
        script.wait(-120)
        script.consumer(name, ack_wait=_ms(150), max_deliver=limit)
        script.wait(400)
        script.info(name)
    return script


def given_up_and_removed() -> Scenario:
    """Deleting a message that reached ``max_deliver`` is reported like an ack, but purging it is not."""
    script = _delivered(3, 2, max_deliver=1, ack_wait=_ms(200))
    script.wait(300)
    script.info()
    script.api("STREAM.MSG.DELETE.%S", {"seq": 1})
    script.info()
    script.api("CONSUMER.RESET.%S.C")
    script.api("STREAM.PURGE.%S")
    script.info()
    return script


def an_ack_of_what_was_looked_past() -> Scenario:
    """An ack from before a reset is confirmed after the consumer has searched past its message without a match."""
    script = Scenario(retention="workqueue")
    script.publish(2)
    script.consumer()
    script.pull("two", body={"batch": 2})
    script.ack(1)
    script.api("CONSUMER.RESET.%S.C")
    script.pull("rest", body={"batch": 2})
    script.ack(-1, "+ACK", "confirmed")
    return script


def an_ack_from_before_a_reset_under_flow_control() -> Scenario:
    """An ack of a message that will be delivered again is confirmed and reported, but has no effect."""
    script = Scenario(retention="workqueue")
    script.publish(2)
    script.consumer(deliver_subject="%d.C", flow_control=True, idle_heartbeat=_ms(800))
    script.listen("sub", "%d.C")
    script.api("CONSUMER.PAUSE.%S.C", {"pause_until": "{@400}"})
    script.api("CONSUMER.RESET.%S.C")
    script.ack(1, "+ACK", "confirmed")
    script.info()
    script.wait(400)
    script.info()
    return script


def last_of_nothing() -> Scenario:
    """On a purged stream, the deliver policy ``last`` starts at the next message."""
    script = Scenario()
    script.publish(3)
    script.api("STREAM.PURGE.%S")
    script.consumer(deliver_policy="last")
    return script


TAUGHT: Final = (
    Case(who_would_not_wait_may_wait_for_acks, ("CON-PUL-008", "CON-PUL-010")),
    Case(who_waits_for_acks_learns_of_a_pause, ("CON-PUL-020",)),
    Case(nothing_is_there_though_acks_are_open, ("CON-PUL-007", "CON-PUL-011")),
    Case(who_left_keeps_its_place_for_a_second, ("CON-PUL-011", "CON-PUL-013")),
    Case(who_left_is_dropped_where_somebody_joins, ("CON-PUL-013",)),
    Case(who_left_asks_for_nothing, ("CON-PUL-007", "CON-PUL-013")),
    Case(nothing_is_given_up_for_who_left, ("CON-ACK-013", "CON-PUL-013")),
    Case(a_stranger_is_refused_first, ("CON-PRI-003",)),
    Case(room_for_one_more_is_room, ("CON-PRI-002",)),
    Case(a_pinned_client_is_served_alone_under_any_policy, ("CON-PRI-004",)),
    Case(each_message_names_its_own_client, ("CON-PRI-003",)),
    Case(without_acks_none_are_open, ("CON-PRI-002",)),
    Case(who_is_passed_over_goes_last, ("CON-PRI-008",)),
    Case(the_last_one_is_too_small, ("CON-PRI-009",)),
    Case(who_waits_already_keeps_its_turn, ("CON-PRI-007",)),
    Case(a_priority_counts_though_nobody_asked_for_it, ("CON-PRI-007",)),
    Case(what_nobody_may_have_is_put_back, ("CON-DLV-010",)),
    Case(what_does_not_fit_is_put_back, ("CON-DLV-010",)),
    Case(a_refusal_with_a_delay_counts_the_back_off, ("CON-ACK-005",)),
    Case(a_refusal_from_before_a_reset, ("CON-ACK-005",)),
    Case(a_refusal_below_the_ack_floor, ("CON-ACK-005",)),
    Case(given_up_under_another_limit, ("CON-ACK-012", "CON-POS-010", "EVT-ADV-005")),
    Case(a_limit_below_what_was_delivered, ("CON-ACK-013",)),
    Case(given_up_and_removed, ("CON-PRG-004", "CON-RST-001")),
    Case(an_ack_of_what_was_looked_past, ("CON-ACK-003",)),
    Case(an_ack_from_before_a_reset_under_flow_control, ("CON-ACK-003",)),
    Case(last_of_nothing, ("CON-POS-002",)),
)
