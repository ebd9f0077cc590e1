"""Without a server, ``pull_plan.plan`` decides like ``refjs.reference.pull`` for the same requests and messages."""

from dataclasses import replace
from itertools import permutations, product

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule, run_state_machine_as_test

from refjs.core.types.units import SECOND
from refjs.models.pull_small import Asking, Pulls
from refjs.reference.config import PriorityPolicy


class PullPlannerMachine(RuleBasedStateMachine):
    """One stream, one consumer and its waiting requests. Each decision is carried out at once."""

    @initialize(
        policy=st.sampled_from(["overflow", "overflow", "none", "pinned_client", "prioritized"]),
        room=st.sampled_from([-1, -1, 1, 2]),
        most=st.sampled_from([-1, 2]),
    )
    def begin(self, policy: PriorityPolicy, room: int, most: int) -> None:
        """Create the consumer."""
        self.pulls = Pulls(policy, room=room, most=most)

    @rule(count=st.integers(1, 4))
    def publish(self, count: int) -> None:
        """Store some messages."""
        for _ in range(count):
            self.pulls.publish_and_compare()

    @rule(
        batch=st.integers(1, 4),
        expires=st.sampled_from([0, 0, SECOND, 5 * SECOND]),
        no_wait=st.sampled_from([False, False, True]),
        wish=st.sampled_from([0, 0, 1, 2, 9]),
        other=st.booleans(),
    )
    def ask(self, batch: int, expires: int, wish: int, *, no_wait: bool, other: bool) -> None:
        """Add a pull request with the options that the policy allows."""
        pulls = self.pulls
        asking, policy = (
            Asking(f"r{len(pulls.requests)}", batch, expires, no_wait),
            pulls.queue.consumer.config.priority_policy,
        )
        if policy == "overflow":
            asking = replace(asking, min_ack_pending=wish) if other else replace(asking, min_pending=wish)
        elif policy == "prioritized":
            asking = replace(asking, priority=min(wish, 3))
        elif policy == "pinned_client" and pulls.pins and wish:
            asking = replace(asking, pin=pulls.queue.pin_id or list(pulls.pins)[-1 if wish > 1 else 0])
        pulls.add_pull_request(asking)

    @rule(by=st.integers(0, 9), acks=st.sampled_from([True, True, False]))
    def answer(self, by: int, *, acks: bool) -> None:
        """Ack or nak a pending message."""
        pending = sorted(self.pulls.queue.consumer.ack_pending)
        if pending:
            self.pulls.ack_or_nak_and_compare(pending[by % len(pending)], acks=acks)

    @rule(seconds=st.sampled_from([0, 2, 6]))
    def pause(self, seconds: int) -> None:
        """Pause or resume the consumer."""
        self.pulls.set_pause_and_compare(seconds)

    @rule(passing=st.sampled_from([SECOND // 2, SECOND, 3 * SECOND]))
    def let_time_pass(self, passing: int) -> None:
        """Advance the clock, firing each deadline in turn."""
        self.pulls.advance_clock(passing)

    @rule()
    def unpin(self) -> None:
        """Unpin the current client."""
        if self.pulls.queue.pin_id:
            self.pulls.unpin_client()

    @invariant()
    def responses_match_the_reference(self) -> None:
        """Each request has received exactly what the model prescribes, in the same order."""
        assert self.pulls.heard == self.pulls.expected_responses
        assert self.pulls.fault == ""

    @invariant()
    def redelivery_queue_matches_the_reference(self) -> None:
        """The queues are compared directly, because random steps rarely expose a wrong order in a response."""
        core, model = self.pulls.consumer, self.pulls.queue.consumer
        assert list(core.pending.iter_redelivery_queue()) == model.redelivery_queue
        assert len(core.pending) == len(model.ack_pending)


class OverflowRedeliveryMachine(PullPlannerMachine):
    """Starts with several pending messages and an ineligible request, which random steps rarely produce."""

    @initialize(room=st.integers(4, 5), order=st.permutations((1, 2, 3, 4)), redelivered=st.sampled_from((2, 2, 1)))
    def begin(self, room: int, order: list[int], redelivered: int) -> None:  # type: ignore[override]
        """Deliver four messages, redeliver some for the last time, nak two others, and advance the clock."""
        pulls = self.pulls = Pulls("overflow", room=room, most=2)
        self.publish(4)
        pulls.add_pull_request(Asking("ineligible", 1, min_pending=9))
        pulls.add_pull_request(Asking("first", 4 + redelivered))
        for seq in (*order[:redelivered], *order[2:]):
            pulls.ack_or_nak_and_compare(seq, acks=False)
        pulls.advance_clock(2 * SECOND)


@pytest.mark.req(
    "CON-DLV-006", "CON-DLV-007", "CON-DLV-010", "CON-PUL-007", "CON-PUL-008", "CON-PUL-012", "CON-PRI-002",
    "CON-PRI-003", "CON-PRI-004", "CON-PRI-007", "CON-PUL-020", "CON-PAU-002",
)  # fmt: skip
@pytest.mark.long
@pytest.mark.parametrize(("machine", "steps"), [(PullPlannerMachine, 30), (OverflowRedeliveryMachine, 15)])
def test_pull_planner_matches_the_reference_model(machine: type[PullPlannerMachine], steps: int) -> None:
    """Whatever is waiting or due, each request gets the messages and the status that the model prescribes."""
    run_state_machine_as_test(machine, settings=settings(stateful_step_count=steps, report_multiple_bugs=False))


@pytest.mark.req("CON-ACK-013", "CON-PRI-002")
def test_message_that_reaches_max_deliver_no_longer_counts_towards_min_ack_pending() -> None:
    """Two ack waits end together. Only one message stays pending, so a request that needs two receives nothing."""
    pulls = Pulls("overflow", most=2)
    pulls.publish_and_compare()
    pulls.publish_and_compare()
    pulls.add_pull_request(Asking("first", 1))
    pulls.add_pull_request(Asking("overflow", 1, min_ack_pending=2))
    pulls.ack_or_nak_and_compare(1, acks=False)
    pulls.add_pull_request(Asking("second", 2))

    pulls.advance_clock(3 * SECOND)

    assert pulls.heard["overflow"] == []
    assert pulls.heard == pulls.expected_responses


@pytest.mark.req("CON-DLV-010")
@pytest.mark.parametrize(("limit", "order"), [(3, [2, 3]), (4, [3, 2])])
def test_timeout_at_max_deliver_rotates_redeliveries_only_if_it_makes_room(limit: int, order: list[int]) -> None:
    """Two redeliveries wait behind an ineligible request while the last ack wait of a third message ends."""
    pulls = Pulls("overflow", room=limit, most=2)
    for _ in range(3):
        pulls.publish_and_compare()
    pulls.add_pull_request(Asking("first", 1))
    pulls.ack_or_nak_and_compare(1, acks=False)
    pulls.add_pull_request(Asking("second", 3))
    pulls.ack_or_nak_and_compare(2, acks=False)
    pulls.ack_or_nak_and_compare(3, acks=False)
    pulls.add_pull_request(Asking("overflow", 1, min_pending=9))

    pulls.advance_clock(3 * SECOND)
    pulls.add_pull_request(Asking("last", 2))

    assert [each.stream_seq for each in pulls.requests["last"].messages] == order
    assert pulls.heard == pulls.expected_responses


@pytest.mark.req("CON-ACK-013", "CON-PRI-002")
def test_overflow_request_matches_the_reference_after_a_last_nak_during_a_pause() -> None:
    """The consumer gives up on the message when it resumes, so too few messages are pending for the request."""
    machine = OverflowRedeliveryMachine()
    machine.begin(room=4, order=[1, 2, 3, 4], redelivered=2)
    machine.answer(acks=True, by=0)
    machine.ask(batch=3, expires=0, no_wait=False, other=True, wish=2)
    machine.pause(seconds=2)
    machine.publish(count=1)
    machine.answer(acks=True, by=0)
    machine.answer(acks=False, by=0)
    machine.pause(seconds=0)
    assert machine.pulls.heard == machine.pulls.expected_responses


@pytest.mark.req("CON-ACK-013", "CON-DLV-010", "CON-PRI-002")
@pytest.mark.parametrize("paused", [False, True])
def test_overflow_request_matches_the_reference_for_every_order_of_queued_naks(*, paused: bool) -> None:
    """Messages 1 and 2 have reached ``max_deliver``. Random steps rarely queue such messages among others."""
    orders = [order for count in (1, 2, 3) for order in permutations((1, 2, 3, 4), count)]
    for case in product(orders, (4, 5), (2, 3, 4), (1, 3), (False, True)):
        order, limit, threshold, batch, no_wait = case
        pulls = Pulls("overflow", room=limit, most=2)
        for _ in range(6):
            pulls.publish_and_compare()
        pulls.add_pull_request(Asking("first", 4))
        for seq in (1, 2):
            pulls.ack_or_nak_and_compare(seq, acks=False)
        pulls.add_pull_request(Asking("second", 2))
        pulls.set_pause_and_compare(2 if paused else 0)
        for seq in order:
            pulls.ack_or_nak_and_compare(seq, acks=False)

        pulls.add_pull_request(Asking("overflow", batch, no_wait=no_wait, min_ack_pending=threshold))
        pulls.set_pause_and_compare(0)
        pulls.add_pull_request(Asking("last", 4))

        assert (pulls.heard, pulls.fault) == (pulls.expected_responses, ""), case
