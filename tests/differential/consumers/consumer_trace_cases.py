"""Consumer behaviour that random traces revealed, as small scripts with the same results on refjs and nats-server."""

from typing import Final

from refjs.conform.language.matching import Json
from refjs.core.types.units import MILLISECOND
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


def no_wait_request_waits_at_max_ack_pending() -> Scenario:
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


def pause_ends_no_wait_request_at_max_ack_pending() -> Scenario:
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


def no_wait_request_gets_404_before_max_waiting_error() -> Scenario:
    """A ``no_wait`` request gets "no messages" in preference to the error for ``max_waiting``."""
    script = _delivered(1, 1, max_waiting=1)
    script.pull("waits", body={"batch": 1, "expires": _ms(900)})
    script.pull("none", body={"batch": 1, "no_wait": True})
    script.pull("full", body={"batch": 1, "no_wait": True, "expires": _ms(300)})
    return script


def abandoned_request_stays_in_a_full_queue_for_a_second() -> Scenario:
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


def new_request_drops_abandoned_requests() -> Scenario:
    """A new request or a heartbeat makes the consumer drop the requests that have no interest."""
    script = Scenario()
    script.consumer(max_waiting=2)
    script.pull("gone", body={"batch": 1, "expires": _ms(3000)})
    script.leave("gone")
    for lane in ("second", "third", "fourth"):
        script.pull(lane, body={"batch": 1, "expires": _ms(900)})
    return script


def requests_pending_status_ignores_abandoned_requests() -> Scenario:
    """The status "Requests Pending" counts only the requests whose inbox still has a subscriber."""
    script = _delivered(2, 1, max_ack_pending=1, max_waiting=1)
    script.pull("gone", body={"batch": 3, "expires": _ms(2000)})
    script.leave("gone")
    script.pull("there", body={"batch": 1, "no_wait": True, "expires": _ms(400)})
    script.info()
    return script


def abandoned_request_does_not_trigger_max_deliver() -> Scenario:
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


def wrong_pin_id_is_rejected_before_other_checks() -> Scenario:
    """A request with the wrong pin ID gets that error first, whatever other requests are waiting."""
    script = Scenario()
    script.publish(2)
    script.consumer(max_waiting=1, priority_policy="pinned_client", priority_groups=["g"], priority_timeout=_ms(60_000))
    script.pull("pinned", body={"batch": 1, "group": "g"})
    script.pull("waits", body={"batch": 3, "group": "g"})
    script.pull("beats", body={"batch": 1, "group": "g", "id": "x", "expires": _ms(900), "idle_heartbeat": _ms(200)})
    script.pull("hurries", body={"batch": 1, "group": "g", "id": "x", "no_wait": True})
    return script


def ineligible_no_wait_request_ends_below_max_ack_pending() -> Scenario:
    """An ineligible ``no_wait`` request ends immediately if ``max_ack_pending`` allows one more delivery."""
    script = Scenario()
    script.publish(3)
    script.consumer(max_ack_pending=2, priority_policy="overflow", priority_groups=["g"])
    body: dict[str, Json] = {"batch": 5, "group": "g", "min_pending": 3, "no_wait": True}
    script.pull("one", body={**body, "expires": _ms(900)})
    script.wait(1000)
    return script


def pinned_client_stays_exclusive_after_a_policy_change() -> Scenario:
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


def each_delivery_has_the_pin_id_of_its_own_request() -> Scenario:
    """Among messages that are sent together, each shows whether its client was pinned when it was selected."""
    script = Scenario()
    script.consumer(priority_policy="pinned_client", priority_groups=["g"], pause_until="{@400}")
    script.publish(3)
    script.pull("nameless", text="1")
    script.pull("pinned", body={"batch": 2, "group": "g"})
    script.wait(600)
    return script


def min_ack_pending_is_never_reached_with_ack_none() -> Scenario:
    """A request with ``min_ack_pending`` is never served by a consumer without acks."""
    script = Scenario()
    script.publish(3)
    script.consumer(ack_policy="none", priority_policy="overflow", priority_groups=["g"])
    script.pull("never", body={"batch": 1, "group": "g", "min_ack_pending": 1, "expires": _ms(400)})
    script.pull("at once", body={"batch": 2, "group": "g"})
    script.wait(500)
    return script


def skipped_overflow_request_moves_to_the_back() -> Scenario:
    """A request whose threshold is not reached at its turn moves to the back of the queue."""
    script = Scenario()
    script.consumer(priority_policy="overflow", priority_groups=["g"])
    script.pull("picky", body={"batch": 1, "group": "g", "min_ack_pending": 1})
    for lane in ("second", "third"):
        script.pull(lane, body={"batch": 1, "group": "g"})
    script.publish(3)
    return script


def max_bytes_error_of_the_last_request_rotates_the_queue() -> Scenario:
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


def change_to_prioritized_keeps_the_queue_order() -> Scenario:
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


def request_keeps_its_priority_after_a_change_to_prioritized() -> Scenario:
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


def redelivery_without_an_eligible_request_is_requeued() -> Scenario:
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


def timeout_at_max_deliver_rotates_redeliveries_only_if_it_makes_room() -> Scenario:
    """The last ack wait of a message causes a delivery attempt only if the consumer was at ``max_ack_pending``."""
    script = Scenario()
    script.publish(3)
    for name, limit in (("C", 3), ("D", 4)):
        script.consumer(
            name,
            priority_policy="overflow",
            priority_groups=["g"],
            max_deliver=2,
            max_ack_pending=limit,
            ack_wait=_ms(600),
        )
        script.pull(f"first {name}", name, {"batch": 1, "group": "g"})
        script.ack(0, "-NAK", name=name)
        script.pull(f"rest {name}", name, {"batch": 3, "group": "g"})
        for nth in (2, 3):
            script.ack(nth, "-NAK", name=name)
        script.pull(f"picky {name}", name, {"batch": 1, "group": "g", "min_pending": 9})
    script.wait(900)
    for name in ("C", "D"):
        script.pull(f"again {name}", name, {"batch": 2, "group": "g"})
    return script


def redelivery_over_max_bytes_is_requeued() -> Scenario:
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


def nak_delay_is_added_to_the_backoff_growth() -> Scenario:
    """A nak delay is added to the growth of the backoff since the first delivery."""
    script = Scenario()
    script.publish()
    script.consumer(backoff=[_ms(200), _ms(700)])
    script.pull("all", body={"batch": 9})
    script.wait(300)
    script.ack(1, f'-NAK {{"delay":{_ms(150)}}}')
    script.wait(1800)
    return script


def nak_beyond_the_next_consumer_sequence_is_ignored() -> Scenario:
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


def nak_below_the_ack_floor_is_ignored() -> Scenario:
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


def changed_max_deliver_reports_the_actual_delivery_count() -> Scenario:
    """The actual delivery count is reported under any new limit. With a limit of 1, info counts no redeliveries."""
    script = _delivered(1, 2, max_deliver=4, ack_wait=_ms(200))
    script.wait(350)
    script.consumer(max_deliver=1, ack_wait=_ms(200))
    script.wait(400)
    script.info()
    script.consumer(max_deliver=4, ack_wait=_ms(200))
    return script


def lowered_max_deliver_applies_when_the_ack_wait_ends() -> Scenario:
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


def delete_after_max_deliver_is_reported_like_an_ack() -> Scenario:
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


def ack_of_a_message_skipped_after_a_reset_is_confirmed() -> Scenario:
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


def flow_control_ack_from_before_a_reset_has_no_effect() -> Scenario:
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


def deliver_last_on_a_purged_stream_starts_at_the_next_message() -> Scenario:
    """On a purged stream, the deliver policy ``last`` starts at the next message."""
    script = Scenario()
    script.publish(3)
    script.api("STREAM.PURGE.%S")
    script.consumer(deliver_policy="last")
    return script


TAUGHT: Final = (
    Case(no_wait_request_waits_at_max_ack_pending, ("CON-PUL-008", "CON-PUL-010")),
    Case(pause_ends_no_wait_request_at_max_ack_pending, ("CON-PUL-020",)),
    Case(no_wait_request_gets_404_before_max_waiting_error, ("CON-PUL-007", "CON-PUL-011")),
    Case(abandoned_request_stays_in_a_full_queue_for_a_second, ("CON-PUL-011", "CON-PUL-013")),
    Case(new_request_drops_abandoned_requests, ("CON-PUL-013",)),
    Case(requests_pending_status_ignores_abandoned_requests, ("CON-PUL-007", "CON-PUL-013")),
    Case(abandoned_request_does_not_trigger_max_deliver, ("CON-ACK-013", "CON-PUL-013")),
    Case(wrong_pin_id_is_rejected_before_other_checks, ("CON-PRI-003",)),
    Case(ineligible_no_wait_request_ends_below_max_ack_pending, ("CON-PRI-002",)),
    Case(pinned_client_stays_exclusive_after_a_policy_change, ("CON-PRI-004",)),
    Case(each_delivery_has_the_pin_id_of_its_own_request, ("CON-PRI-003",)),
    Case(min_ack_pending_is_never_reached_with_ack_none, ("CON-PRI-002",)),
    Case(skipped_overflow_request_moves_to_the_back, ("CON-PRI-008",)),
    Case(max_bytes_error_of_the_last_request_rotates_the_queue, ("CON-PRI-009",)),
    Case(change_to_prioritized_keeps_the_queue_order, ("CON-PRI-007",)),
    Case(request_keeps_its_priority_after_a_change_to_prioritized, ("CON-PRI-007",)),
    Case(redelivery_without_an_eligible_request_is_requeued, ("CON-DLV-010",)),
    Case(timeout_at_max_deliver_rotates_redeliveries_only_if_it_makes_room, ("CON-DLV-010", "CON-ACK-013")),
    Case(redelivery_over_max_bytes_is_requeued, ("CON-DLV-010",)),
    Case(nak_delay_is_added_to_the_backoff_growth, ("CON-ACK-005",)),
    Case(nak_beyond_the_next_consumer_sequence_is_ignored, ("CON-ACK-005",)),
    Case(nak_below_the_ack_floor_is_ignored, ("CON-ACK-005",)),
    Case(changed_max_deliver_reports_the_actual_delivery_count, ("CON-ACK-012", "CON-POS-010", "EVT-ADV-005")),
    Case(lowered_max_deliver_applies_when_the_ack_wait_ends, ("CON-ACK-013",)),
    Case(delete_after_max_deliver_is_reported_like_an_ack, ("CON-PRG-004", "CON-RST-001")),
    Case(ack_of_a_message_skipped_after_a_reset_is_confirmed, ("CON-ACK-003",)),
    Case(flow_control_ack_from_before_a_reset_has_no_effect, ("CON-ACK-003",)),
    Case(deliver_last_on_a_purged_stream_starts_at_the_next_message, ("CON-POS-002",)),
)
