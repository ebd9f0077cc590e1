"""Consumer edge cases that random traces found, as small scripts with the same results on refjs and nats-server."""

from typing import Final

from refjs.conform.language.matching import Json
from refjs.core.types.units import MILLISECOND
from tests.differential.consumers.consumer_cases import Case
from tests.support.stream_scenario import Scenario

_ADVISORIES: Final = "$JS.EVENT.ADVISORY.CONSUMER.*.%S.*"


def _ms(time: int) -> int:
    return time * MILLISECOND


def _watched(**stream: Json) -> Scenario:
    """Start a script with a subscriber to all advisories."""
    script = Scenario(**stream)
    script.listen("any advisory", _ADVISORIES)
    return script


def _grouped(script: Scenario, policy: str, timeout: int = 0) -> None:
    script.consumer(priority_policy=policy, priority_groups=["g"], priority_timeout=_ms(timeout))


def _pin(script: Scenario) -> None:
    """Pin a client, which then waits for more messages."""
    _grouped(script, "pinned_client", 400)
    script.publish()
    script.pull("pinned", body={"group": "g", "expires": _ms(900), "batch": 3})
    script.wait(50)


# -- priority groups


def pin_lasts_until_its_timeout_after_a_policy_change() -> Scenario:
    """A client stays pinned after a policy change, until the timeout that applied to its request expires."""
    script = _watched()
    _pin(script)
    _grouped(script, "overflow")
    script.info()
    script.wait(700)
    script.info()
    return script


def pin_id_is_valid_after_the_policy_is_restored() -> Scenario:
    """A request with the pin ID is served after the policy was briefly removed and then restored."""
    script = _watched()
    _pin(script)
    script.consumer()
    script.info()
    _pin(script)
    script.info()
    return script


def ineligible_no_wait_request_ends_immediately() -> Scenario:
    """A ``no_wait`` request is ended if there are messages but it is not eligible for any."""
    script = Scenario()
    _grouped(script, "overflow")
    script.publish(4)
    script.pull("later", body={"batch": 1, "group": "g", "no_wait": True, "min_pending": 9})
    script.pull("some", body={"batch": 4, "group": "g", "no_wait": True, "min_pending": 3, "expires": _ms(500)})
    script.wait(100)
    _pin(script)
    script.pull("other", body={"batch": 1, "group": "g", "no_wait": True})
    script.info()
    return script


def blocked_no_wait_request_ends_at_its_first_heartbeat() -> Scenario:
    """A partly served ``no_wait`` request that is blocked by ``max_ack_pending`` ends at its first heartbeat."""
    script = Scenario()
    script.publish(3)
    script.consumer(max_ack_pending=1)
    script.pull("some", body={"batch": 2, "no_wait": True, "expires": _ms(900), "idle_heartbeat": _ms(200)})
    script.wait(350)
    script.ack(0)
    script.wait(50)
    script.info()
    return script


def request_without_a_priority_is_served_last() -> Scenario:
    """A request that is not JSON has no priority, and is served after the lowest priority."""
    script = Scenario()
    _grouped(script, "prioritized")
    script.pull("silent", text="3")
    script.pull("nine", body={"group": "g", "batch": 3, "priority": 9})
    script.wait(50)
    script.publish(6)
    return script


# -- requests


def num_waiting_ignores_abandoned_requests() -> Scenario:
    """Consumer info counts only the requests whose inbox still has a subscriber."""
    script = Scenario()
    script.consumer()
    script.pull("gone", body={"batch": 2})
    script.pull("there", body={"batch": 2})
    script.info()
    script.leave("gone")
    script.wait(50)
    script.info()
    return script


def no_wait_request_waits_during_an_original_replay() -> Scenario:
    """During an original replay, a message that is not due yet counts as available, so no request gets a 404."""
    script = Scenario()
    script.publish()
    script.wait(400)
    script.publish()
    script.consumer(replay_policy="original")
    script.pull("some", body={"batch": 3, "no_wait": True, "expires": _ms(900)})
    script.wait(700)
    return script


# -- pauses and the same configuration again


def pause_advisories_contain_the_deadline() -> Scenario:
    """Each pause advisory has the deadline, even the one that reports the end. A cancelled pause has the zero time."""
    script = _watched()
    script.consumer()
    script.api("CONSUMER.PAUSE.%S.C", {"pause_until": "{@400}"})
    script.wait(600)
    script.api("CONSUMER.PAUSE.%S.C", {"pause_until": "{@3000}"})
    script.api("CONSUMER.PAUSE.%S.C", {})
    return script


def changing_an_expired_pause_causes_an_advisory() -> Scenario:
    """Every change of the deadline causes an advisory, even if the consumer stays active. No change causes none."""
    script = _watched()
    script.consumer()
    for until in ("{@1}", "{@1}", "{@2}", None, None):
        script.api("CONSUMER.PAUSE.%S.C", until and {"pause_until": until})
        script.wait(30)
    return script


def repeated_create_keeps_the_pause() -> Scenario:
    """Creating an existing consumer changes nothing: its pause continues and is announced again."""
    script = _watched()
    script.consumer()
    script.api("CONSUMER.PAUSE.%S.C", {"pause_until": "{@900}"})
    script.wait(100)
    script.consumer(action="create")
    script.info()
    script.wait(900)
    script.consumer(action="create")
    script.info()
    return script


def negative_priority_timeout_requires_an_api_level() -> Scenario:
    """A negative timeout requires an API level like any other, also in an update, but not in a repeated create."""
    script = Scenario()
    script.consumer()
    script.consumer(action="create", priority_timeout=-1)
    script.info()
    script.consumer(priority_timeout=-1)
    script.info()
    script.consumer(action="create")
    script.info()
    return script


# -- resets and acks


def ack_of_an_undelivered_message_after_a_reset_is_not_confirmed() -> Scenario:
    """An ack that would settle an undelivered message is not confirmed. All other kinds of ack are confirmed."""
    script = _watched()
    script.publish(3)
    script.consumer()
    script.pull(body={"batch": 2})
    script.wait(50)
    script.api("CONSUMER.RESET.%S.C", {"seq": 1})
    for lane, text in (("ack", "+ACK"), ("nak", "-NAK"), ("progress", "+WPI"), ("other", "x"), ("term", "+TERM why")):
        script.ack(1, text, lane=lane)
    script.wait(50)
    script.info()
    return script


def reset_clears_all_pending_acks() -> Scenario:
    """After a reset, naked and pending messages do not count towards ``max_ack_pending`` and have no ack deadline."""
    script = Scenario()
    script.publish(6)
    script.consumer(ack_wait=_ms(400), max_ack_pending=3)
    script.pull(body={"batch": 3})
    script.wait(50)
    script.ack(0)
    script.ack(1, "-NAK")
    script.wait(50)
    script.api("CONSUMER.RESET.%S.C", {"seq": 4})
    script.info()
    script.pull(body={"batch": 2})
    script.wait(600)
    script.info()
    script.pull(body={"batch": 3})
    script.wait(50)
    script.api("CONSUMER.RESET.%S.C")
    script.info()
    script.pull(body={"batch": 4})
    script.wait(50)
    script.info()
    return script


def reset_without_a_sequence_skips_a_message_at_max_deliver() -> Scenario:
    """A reset without a sequence skips a message that reached ``max_deliver``. A reset with one delivers it again."""
    script = _watched()
    script.publish()
    script.consumer(ack_wait=_ms(100), max_deliver=1)
    script.pull(body={"batch": 1})
    script.wait(200)
    script.publish(3)
    script.pull(body={"batch": 2})
    for seq in (None, 1):
        script.api("CONSUMER.RESET.%S.C", seq and {"seq": seq})
        script.info()
    return script


def work_queue_removes_a_message_acked_after_a_reset() -> Scenario:
    """A work queue removes a message that was delivered before a reset, skipped by it, and acknowledged afterwards."""
    script = Scenario(retention="workqueue")
    script.consumer()
    script.publish(4)
    script.pull(body={"batch": 2})
    script.wait(50)
    script.api("CONSUMER.RESET.%S.C", {"seq": 4})
    script.ack(0)
    script.wait(50)
    script.api("STREAM.INFO.%S", {"deleted_details": True})
    return script


def reset_before_the_start_time_is_rejected() -> Scenario:
    """If the stream has no message since the start time, all of its sequences count as earlier than that time."""
    script = Scenario()
    script.consumer(deliver_policy="by_start_time", opt_start_time="{@10}")
    script.publish(2)
    script.wait(50)
    script.api("STREAM.PURGE.%S")
    script.api("CONSUMER.RESET.%S.C", {"seq": 1})
    script.api("CONSUMER.RESET.%S.C", {"seq": 3})
    return script


# -- retention


def deleting_the_last_consumer_purges_an_interest_stream() -> Scenario:
    """Deleting the last consumer purges an interest stream, which is visible even if nothing was ever stored."""
    script = Scenario(retention="interest")
    for name in ("C", "D"):
        script.consumer(name)
    for name in ("C", "D"):
        script.api(f"CONSUMER.DELETE.%S.{name}")
        script.wait(30)
        script.api("STREAM.INFO.%S")
    return script


def removing_an_excluded_message_causes_no_advisory() -> Scenario:
    """Removing a pending message causes no terminated advisory if the filter now excludes the message."""
    script = _watched(max_msgs=2)
    script.consumer()
    script.publish(1, "%.a")
    script.publish(1, "%.b")
    script.pull(body={"batch": 2})
    script.wait(50)
    script.consumer(filter_subject="%.b")
    script.wait(50)
    script.publish(2, "%.c")
    script.wait(50)
    return script


# -- endpoints and configurations


def every_consumer_endpoint_responds() -> Scenario:
    """Every consumer endpoint responds, and a subject without the consumer's name has no responders."""
    script = Scenario()
    script.api("CONSUMER.DURABLE.CREATE.%S.C", {"stream_name": "%S", "config": {"durable_name": "C"}})
    script.api("CONSUMER.DURABLE.CREATE.%S", {"stream_name": "%S", "config": {"durable_name": "C"}})
    script.publish()
    for endpoint in ("NAMES.%S", "LIST.%S", "INFO.%S.C", "RESET.%S.C", "LEADER.STEPDOWN.%S.C"):
        script.api(f"CONSUMER.{endpoint}")
    script.api("CONSUMER.UNPIN.%S.C", {"group": "g"})
    script.api("CONSUMER.PAUSE.%S.C", {"pause_until": "{@100}"})
    script.wait(200)
    script.pull()
    script.api("CONSUMER.DELETE.%S.C")
    script.api("CONSUMER.NAMES.%S")
    return script


def direct_consumers_are_not_listed() -> Scenario:
    """A direct consumer is not listed or counted, but its info can be requested by name."""
    script = Scenario()
    script.listen("push", "%d")
    body: dict[str, Json] = {"name": "%hidden", "direct": True, "deliver_subject": "%d"}
    script.api("CONSUMER.CREATE.%S.%hidden", {"stream_name": "%S", "config": body})
    script.consumer()
    for endpoint in ("CONSUMER.NAMES.%S", "CONSUMER.LIST.%S", "STREAM.INFO.%S", "CONSUMER.INFO.%S.%hidden"):
        script.api(endpoint)
    return script


def priority_groups_are_checked() -> Scenario:
    """Each mistake in the configuration of priority groups has its own error, and any ack policy is allowed."""
    script = Scenario()
    groups: list[Json] = ["g"]
    wrong: tuple[dict[str, Json], ...] = (
        {"priority_policy": "overflow"},
        {"priority_groups": groups},
        {"priority_policy": "overflow", "priority_groups": [""]},
        {"priority_policy": "overflow", "priority_groups": ["g h"]},
        {"priority_policy": "overflow", "priority_groups": ["g" * 17]},
        {"priority_policy": "pinned_client", "priority_groups": groups, "deliver_subject": "d.%"},
        {"priority_timeout": _ms(1000)},
        {"priority_policy": "best", "priority_groups": groups},
    )
    for config in wrong:
        script.consumer("C", "", **config)
    for policy in ("pinned_client", "prioritized", "overflow"):
        script.consumer(ack_policy="none", priority_policy=policy, priority_groups=groups)
    script.consumer(ack_policy="none", priority_policy="none")
    return script


# -- inactivity


def push_consumer_is_deleted_one_threshold_after_its_subscriber_leaves() -> Scenario:
    """A push consumer is deleted one threshold after its subscriber leaves, however long that was subscribed."""
    script = _watched()
    script.listen("push", "%d.C")
    script.consumer(deliver_subject="%d.C", inactive_threshold=_ms(400))
    script.wait(700)
    script.leave("push")
    for _ in range(2):
        script.wait(250)
        script.info()
    return script


def pending_acks_postpone_the_inactivity_threshold() -> Scenario:
    """Inactivity is measured from the end of the last ack wait, plus one more ack wait if a redelivery is due.

    nats-server checks up to a second later.
    """
    script = Scenario()
    for name, ack in (("C", ""), ("D", "-NAK 800ms"), ("E", "+ACK")):
        script.consumer(name, inactive_threshold=_ms(200), ack_wait=_ms(400))
        script.publish()
        script.pull(f"pull {name}", name, {"batch": 1})
        if ack:
            script.ack(0, ack, name=name)
    for time in (850, 400, 500):
        script.wait(time)
        for name in ("C", "D", "E"):
            script.info(name)
    return script


CORNERS: Final = (
    Case(push_consumer_is_deleted_one_threshold_after_its_subscriber_leaves, ("CON-PSH-005",)),
    Case(pending_acks_postpone_the_inactivity_threshold, ("CON-INA-001", "CON-INA-002")),
    Case(every_consumer_endpoint_responds, ("CON-API-002", "CON-API-003", "CON-API-007")),
    Case(direct_consumers_are_not_listed, ("CON-API-016",)),
    Case(priority_groups_are_checked, ("CON-CFG-028", "ERR-10159", "ERR-10161", "ERR-10162", "ERR-10178")),
    Case(pin_lasts_until_its_timeout_after_a_policy_change, ("CON-PRI-004", "CON-PRI-006")),
    Case(pin_id_is_valid_after_the_policy_is_restored, ("CON-PRI-004",)),
    Case(ineligible_no_wait_request_ends_immediately, ("CON-PRI-002", "CON-PUL-007", "CON-PUL-008")),
    Case(blocked_no_wait_request_ends_at_its_first_heartbeat, ("CON-PUL-008",)),
    Case(request_without_a_priority_is_served_last, ("CON-PRI-007",)),
    Case(num_waiting_ignores_abandoned_requests, ("CON-PUL-013", "CON-PUL-018")),
    Case(no_wait_request_waits_during_an_original_replay, ("CON-DLV-008", "CON-PUL-008")),
    Case(pause_advisories_contain_the_deadline, ("EVT-ADV-004", "CON-PAU-003")),
    Case(changing_an_expired_pause_causes_an_advisory, ("EVT-ADV-004", "CON-PAU-003")),
    Case(repeated_create_keeps_the_pause, ("CON-API-009", "CON-CFG-027")),
    Case(negative_priority_timeout_requires_an_api_level, ("CON-CFG-026", "CON-API-009")),
    Case(ack_of_an_undelivered_message_after_a_reset_is_not_confirmed, ("CON-ACK-003", "EVT-ADV-007")),
    Case(reset_clears_all_pending_acks, ("CON-RST-001",)),
    Case(reset_without_a_sequence_skips_a_message_at_max_deliver, ("CON-RST-001", "CON-ACK-012")),
    Case(work_queue_removes_a_message_acked_after_a_reset, ("CON-RST-003",)),
    Case(reset_before_the_start_time_is_rejected, ("CON-RST-002",)),
    Case(deleting_the_last_consumer_purges_an_interest_stream, ("STR-RET-006",)),
    Case(removing_an_excluded_message_causes_no_advisory, ("CON-PRG-004", "CON-PRG-006")),
)
