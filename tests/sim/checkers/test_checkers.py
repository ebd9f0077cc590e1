"""Every checker passes a good history and describes what is wrong with a bad one."""

from msgspec.structs import replace

from refjs.core.cluster.groups.logs import META
from refjs.support.exit_codes import Exit
from sim.checkers.catalogue import PROPERTY_IDS, check_history
from sim.checkers.headline import choose_exit_code_of_run
from sim.checkers.uptimes import deposed_then_reelected_spans
from sim.checkers.verdict import Kind, Verdict
from sim.histories.records import (
    CONNECTION_BROKE,
    AckConfirmed,
    Action,
    Completed,
    Copies,
    Delivered,
    FloorSeen,
    Invoked,
    Listed,
    Logged,
    Mark,
    Marked,
    Observed,
    Outcome,
    Placed,
    Pulled,
    PullEnded,
    Requested,
    StreamTerms,
    Voted,
)
from tests.sim.histories import (
    CONSUMER,
    SECOND,
    acked,
    breaks,
    created,
    got,
    history,
    holds,
    led,
    quiet,
    unknown,
    verdict,
)


def delivered(at: int, seq: int, delivery: int = 1) -> Delivered:
    """The worker received ``seq``."""
    return Delivered(at, "c1", CONSUMER, seq, delivery, f"v{seq}")


def floor(at: int, seq: int) -> FloorSeen:
    """A server reported the worker's ack floor."""
    return FloorSeen(at, CONSUMER, "n1", seq)


def test_a_good_history_passes_every_checker() -> None:
    """A history in which nothing went wrong satisfies every property."""
    good = history(
        led(0, "n1", 1),
        acked(1, 1, 10, 20),
        acked(2, 2, 30, 40),
        delivered(50, 1),
        delivered(51, 2),
        AckConfirmed(60, "c1", CONSUMER, 1),
        floor(70, 2),
        holds("n1", (1, "v1"), (2, "v2")),
        holds("n2", (1, "v1"), (2, "v2")),
        quiet(80, 80 + 30 * SECOND),
    )

    result = check_history(good)

    assert [v.property_id for v in result.verdicts] == list(PROPERTY_IDS)
    assert [v.findings for v in result.verdicts if not v.ok] == []
    assert choose_exit_code_of_run(result) is Exit.PASSED


class TestLinearizableAppends:
    """P1."""

    def test_overlapping_appends_may_have_either_order(self) -> None:
        """Two appends that overlap in time may be stored in either order."""
        assert verdict("P1", acked(1, 2, 0, 10), acked(2, 1, 5, 15)).ok

    def test_later_append_with_a_lower_sequence_is_flagged(self) -> None:
        """An append that began after another was acknowledged violates P1 if it gets a lower sequence."""
        assert breaks(verdict("P1", acked(1, 2, 0, 10), acked(2, 1, 11, 15)), Kind.SAFETY, "v2", "v1", "above 2")

    def test_misordered_appends_are_flagged_across_other_appends(self) -> None:
        """The checker compares with the earliest completion, and not only with the neighbouring sequence."""
        assert breaks(
            verdict("P1", acked(1, 3, 0, 10), acked(2, 2, 0, 99), acked(3, 1, 11, 98)), Kind.SAFETY, "v3", "v1"
        )

    def test_stored_publish_with_unknown_outcome_is_checked_for_order(self) -> None:
        """An unacknowledged publish that is stored must have begun before later sequences were acknowledged."""
        stored = holds("n1", (1, "v2"), (2, "v1"))

        assert breaks(verdict("P1", acked(1, 2, 0, 10), unknown(2, 11), stored), Kind.SAFETY, "v2")
        assert verdict("P1", acked(1, 2, 0, 10), unknown(2, 9), stored).ok

    def test_duplicate_ack_without_an_original_publish_is_flagged(self) -> None:
        """A duplicate ack violates P1 if no earlier publish can have stored the message."""
        alone = acked(1, 1, 0, 10, message_id="a", duplicate=True)

        assert breaks(verdict("P1", alone), Kind.SAFETY, "no original could have")
        assert verdict("P1", unknown(2, 0, message_id="a"), alone).ok


class TestSequences:
    """P2."""

    def test_sequence_acked_for_two_messages_is_flagged(self) -> None:
        """Two messages acknowledged with one sequence break P2."""
        assert breaks(verdict("P2", acked(1, 7, 0, 1), acked(2, 7, 2, 3)), Kind.SAFETY, "7", "v1", "v2")

    def test_different_message_at_an_acked_sequence_is_flagged(self) -> None:
        """A server that holds another message at an acknowledged sequence breaks P2."""
        assert breaks(verdict("P2", acked(1, 1, 0, 1), holds("n2", (1, "v9"))), Kind.SAFETY, "n2", "v9", "v1")

    def test_stored_sequences_out_of_order_are_flagged(self) -> None:
        """Sequences that do not grow along a server's log break P2."""
        stored = holds("n1", (2, "v2"), (1, "v1"))
        assert breaks(
            verdict("P2", acked(1, 1, 0, 1), acked(2, 2, 0, 1), stored),
            Kind.SAFETY,
            "after 2",
            "1 followed out of order",
        )

    def test_ack_with_sequence_zero_is_flagged(self) -> None:
        """An acknowledgement without a sequence breaks P2."""
        assert not verdict("P2", acked(1, 0, 0, 1)).ok


class TestNothingLost:
    """P3."""

    def test_losses_are_classified_as_prefix_middle_or_postfix(self) -> None:
        """A message that every server has lost is reported with its position among its client's messages."""
        publishes = [acked(n, n, n, n) for n in range(1, 6)]
        found = verdict("P3", *publishes, holds("n1", (2, "v2"), (4, "v4")), holds("n2", (2, "v2"), (4, "v4")))

        assert found.kind is Kind.SAFETY
        assert ["prefix" in found.findings[0], "middle" in found.findings[1], "postfix" in found.findings[2]] == [
            True
        ] * 3

    def test_loss_on_one_server_names_that_server(self) -> None:
        """If only one server lacks a message, the finding names that server."""
        both = acked(1, 1, 0, 1), acked(2, 2, 2, 3)
        found = verdict("P3", *both, holds("n1", (1, "v1"), (2, "v2")), holds("n2", (2, "v2")))

        assert breaks(found, Kind.SAFETY, "n2 alone lacks 1", "v1")

    def test_loss_on_two_of_three_servers_names_both(self) -> None:
        """Neither server is said to be alone."""
        both = acked(1, 1, 0, 1), acked(2, 2, 2, 3)
        found = verdict("P3", *both, holds("n1", (1, "v1"), (2, "v2")), holds("n2", (2, "v2")), holds("n3", (2, "v2")))

        assert [each.rpartition(" s, ")[2] for each in found.findings] == [
            "n2, like n3, lacks 1 acknowledged publish",
            "n3, like n2, lacks 1 acknowledged publish",
        ]

    def test_lagging_server_is_not_reported_for_data_loss(self) -> None:
        """Messages after a server's last sequence are not lost. L2 checks that the server catches up."""
        both = acked(1, 1, 0, 1), acked(2, 2, 2, 3)
        assert verdict("P3", *both, holds("n1", (1, "v1"), (2, "v2")), holds("n2", (1, "v1"))).ok

    def test_altered_message_counts_as_lost(self) -> None:
        """Another value at the acknowledged sequence counts as a loss."""
        assert not verdict("P3", acked(1, 1, 0, 1), holds("n1", (1, "v2"))).ok

    def test_missing_stream_with_acked_publishes_is_flagged(self) -> None:
        """Acknowledged publishes violate P3 if the final listing shows that no server has the stream."""
        found = verdict("P3", acked(1, 1, 0, 1), Listed(9, "n1", ()))
        assert breaks(found, Kind.SAFETY, "no server holds the stream S")

    def test_loss_is_not_checked_without_final_server_state(self) -> None:
        """If the servers' final contents were not recorded, P3 is reported as not checked."""
        assert verdict("P3", acked(1, 1, 0, 1)).label == "not checked"

    def test_an_unacknowledged_publish_may_be_lost(self) -> None:
        """A publish with an unknown outcome has no guarantee."""
        assert verdict("P3", unknown(1, 0), holds("n1")).ok


class TestNoPhantoms:
    """P4."""

    def test_stored_unacked_publish_is_allowed_and_counted(self) -> None:
        """A publish of unknown outcome may be stored."""
        found = verdict("P4", unknown(1, 0), holds("n1", (1, "v1")))

        assert (found.ok, found.note) == (True, "1 unacknowledged publish stored")

    def test_stored_message_that_nobody_published_is_flagged(self) -> None:
        """A stored value without an invocation breaks P4."""
        assert breaks(verdict("P4", holds("n1", (1, "ghost"))), Kind.SAFETY, "n1", "ghost")

    def test_message_stored_more_often_than_sent_is_flagged(self) -> None:
        """Two copies of a message that was sent once violate P4. Two publishes of one value may both be stored."""
        twice = holds("n1", (1, "v"), (2, "v"))

        assert breaks(verdict("P4", acked(1, 1, 0, 1, message_id="v"), twice), Kind.SAFETY, "n1 held 2 copies")
        assert verdict("P4", acked(1, 1, 0, 1, message_id="v"), acked(2, 2, 2, 3, message_id="v"), twice).ok

    def test_a_refused_publish_must_not_be_stored(self) -> None:
        """Storing a publish that definitely failed violates P4."""
        assert not verdict("P4", unknown(1, 0, outcome=Outcome.FAIL), holds("n1", (1, "v1"))).ok


class TestDeduplicated:
    """P6."""

    def test_duplicate_ack_with_the_original_sequence_passes(self) -> None:
        """A second publish with the same ID is acknowledged as a duplicate of the first."""
        first, second = acked(1, 4, 0, 1, message_id="a"), acked(2, 4, 2, 3, message_id="a", duplicate=True)
        assert verdict("P6", first, second, holds("n1", (4, "a"))).ok

    def test_two_sequences_for_one_message_id_are_flagged(self) -> None:
        """One ID acknowledged with two sequences breaks P6."""
        two = acked(1, 4, 0, 1, message_id="a"), acked(2, 5, 2, 3, message_id="a")
        assert breaks(verdict("P6", *two), Kind.SAFETY, "it got sequence 5")

    def test_duplicate_acked_as_new_is_flagged(self) -> None:
        """One ID acknowledged twice as new breaks P6."""
        two = acked(1, 4, 0, 1, message_id="a"), acked(2, 4, 2, 3, message_id="a")
        assert breaks(verdict("P6", *two), Kind.SAFETY, "acknowledged as new")

    def test_message_id_stored_twice_is_flagged(self) -> None:
        """One ID stored twice breaks P6, whatever the acknowledgements said."""
        stored = holds("n1", (4, "a"), (5, "a"))
        assert breaks(verdict("P6", acked(1, 4, 0, 1, message_id="a"), stored), Kind.SAFETY, "n1", "2 copies")

    def test_message_id_may_be_stored_again_after_the_window(self) -> None:
        """An ID that comes again after the window may be stored again."""
        late = acked(2, 5, 121 * SECOND, 122 * SECOND, message_id="a")
        assert verdict("P6", acked(1, 4, 0, 1, message_id="a"), late).ok

    def test_duplicates_are_checked_against_the_window_in_force_then(self) -> None:
        """An ID that expired under an earlier, shorter window may have been stored again before the update."""
        again = acked(1, 1, 1, 2, message_id="a"), acked(2, 2, 9 * SECOND, 9 * SECOND + 1, message_id="a")
        now = Requested(
            10 * SECOND, "a", 9, Action.UPDATE_STREAM, "S", stream=StreamTerms(duplicate_window=60 * SECOND)
        )
        changed = now, Completed(11 * SECOND, "a", 9, Outcome.OK)
        for seconds, expected in (5, True), (10, False):
            before = Requested(
                0, "a", 8, Action.CREATE_STREAM, "S", stream=StreamTerms(duplicate_window=seconds * SECOND)
            )
            created = before, Completed(1, "a", 8, Outcome.OK)
            assert verdict("P6", *created, *again, *changed).ok is expected

    def test_publish_retried_beyond_the_window_may_be_stored_twice(self) -> None:
        """A client that gets no ack resends the message, and the stream may have forgotten its ID by then."""
        stored = holds("n1", (4, "a"), (5, "a"))
        invoked = Invoked(0, "p1", 1, "S", "a", "a")
        completed = Completed(121 * SECOND, "p1", 1, Outcome.OK, 5, attempts=2)
        assert verdict("P6", invoked, completed, stored).ok
        assert not verdict("P6", invoked, replace(completed, attempts=1), stored).ok


class TestConsumers:
    """C3, C4, C6."""

    def test_decreasing_ack_floor_is_flagged(self) -> None:
        """An ack floor below an earlier one of the same server breaks C3."""
        assert breaks(
            verdict("C3", delivered(1, 1), floor(2, 1), floor(3, 0)), Kind.SAFETY, "ack floor 0", "at least 1"
        )

    def test_ack_floor_above_an_undelivered_message_is_flagged(self) -> None:
        """An ack floor that covers a stored message before its delivery breaks C3."""
        stored = holds("n1", (1, "v1"), (2, "v2"))
        found = verdict("C3", delivered(1, 1), floor(2, 2), delivered(3, 2), stored)

        assert breaks(found, Kind.SAFETY, "sequence 2 had not been delivered")

    def test_message_that_is_never_delivered_is_flagged(self) -> None:
        """An acknowledged publish that is never delivered violates C4, which is a liveness property."""
        assert breaks(verdict("C4", acked(1, 1, 0, 1)), Kind.LIVENESS, "v1", CONSUMER)

    def test_redelivery_after_a_confirmed_ack_is_flagged(self) -> None:
        """A message delivered after its acknowledgement was confirmed breaks C6."""
        confirmed = AckConfirmed(2, "c1", CONSUMER, 1)

        assert verdict("C6", delivered(1, 1), confirmed).ok
        assert breaks(verdict("C6", delivered(1, 1), confirmed, delivered(9, 1, 2)), Kind.SAFETY, "sequence 1")
        again = AckConfirmed(10, "c1", CONSUMER, 1)
        assert not verdict("C6", delivered(1, 1), confirmed, delivered(9, 1, 2), again).ok

    def test_delivery_after_409_leadership_change_needs_two_leaders(self) -> None:
        """No delivery follows ``409 Leadership Change``, unless two servers led when the client pulled (C5).

        Found by ``chaos`` with seed 10432, where a leader came back from behind a partition.
        """
        old, new = (Marked(at, Mark.LED, f"n{at}", "$G/S-Wxh6ve17", at) for at in (1, 2))
        pull, late = Pulled(5, "c1", CONSUMER, 1, 2), got(1, 8, pull=1)
        over = PullEnded(7, "c1", 1, "409 Leadership Change")

        assert verdict("C5", old, new, pull, over, late).ok
        assert breaks(
            verdict("C5", new, pull, over, late), Kind.SAFETY, "request 1 to S/worker by c1", "Leadership Change", "v1"
        )
        assert not verdict("C5", old, Marked(3, Mark.DEPOSED, "n1", "$G/S-Wxh6ve17", 1), new, pull, over, late).ok
        assert not verdict("C5", old, new, pull, PullEnded(7, "c1", 1, "408 Request Timeout"), late).ok

    def test_pull_delayed_by_a_partition_may_reach_the_next_leader(self) -> None:
        """Found by ``chaos_of_five`` with seed 100378: a server was leader again when an old request reached it."""
        cut, healed = Marked(4, Mark.CUT, "n3"), Marked(6, Mark.HEALED, "n3")
        pull, over, late = (
            Pulled(5, "c1", CONSUMER, 1, 2),
            PullEnded(7, "c1", 1, "409 Leadership Change"),
            got(1, 8, pull=1),
        )

        assert verdict("C5", cut, pull, healed, over, late).ok
        assert not verdict("C5", cut, replace(healed, at=5), pull, over, late).ok


class TestReplicas:
    """R11, L2."""

    def test_replicas_with_different_messages_are_flagged(self) -> None:
        """Replicas of equal length that hold different messages are a safety violation of R11."""
        found = verdict("R11", holds("n1", (1, "a")), holds("n2", (1, "b")))
        assert breaks(found, Kind.SAFETY, "a at sequence 1", "b at sequence 1")

    def test_replicas_with_different_digests_are_flagged(self) -> None:
        """Equal messages with unequal digests also violate R11, because the state includes more than messages."""
        assert not verdict("R11", holds("n1", (1, "a")), holds("n2", (1, "a"), digest="other")).ok

    def test_lagging_replica_violates_liveness_but_not_safety(self) -> None:
        """A replica that lags, or holds nothing, breaks L2 and not R11."""
        assert verdict("R11", holds("n1", (1, "a")), holds("n2")).ok
        assert breaks(
            verdict("L2", holds("n1", (1, "a")), holds("n2")), Kind.LIVENESS, "n2 was at sequence 0", "1 as on n1"
        )
        both = Placed(100, "S", ("n1", "n2"))
        assert breaks(verdict("L2", holds("n1", (1, "a")), both), Kind.LIVENESS, "n2 was at sequence 0")

    def test_killed_server_need_not_catch_up(self) -> None:
        """A server that was killed and did not start again is left out."""
        there = holds("n1", (1, "a")), Placed(100, "S", ("n1", "n2"))
        assert verdict("L2", Marked(1, Mark.KILLED, "n2"), *there).ok
        assert not verdict("L2", Marked(1, Mark.KILLED, "n2"), Marked(2, Mark.STARTED, "n2"), *there).ok


class TestLeaders:
    """R1, L1, L3, L4."""

    def test_two_leaders_in_one_term_are_flagged(self) -> None:
        """Two servers that lead one group in one term break R1."""
        assert verdict("R1", led(1, "n1", 1), led(2, "n2", 2)).ok
        assert breaks(verdict("R1", led(1, "n1", 3), led(2, "n2", 3)), Kind.SAFETY, "n1", "n2", "term 3")

    def test_group_without_a_leader_at_the_deadline_is_flagged(self) -> None:
        """A group whose leader died and was not replaced in time breaks L1."""
        dead = [led(1, "n1", 1), Marked(2, Mark.KILLED, "n1")]

        assert breaks(verdict("L1", *dead, quiet(10, 60 * SECOND)), Kind.LIVENESS, "g had no leader")
        assert breaks(
            verdict("L1", *dead, led(30 * SECOND, "n2", 2), quiet(10, 60 * SECOND)), Kind.LIVENESS, "g had no"
        )
        assert verdict("L1", *dead, led(12 * SECOND, "n2", 2), quiet(10, 60 * SECOND)).ok

    def test_leader_deadline_of_a_group_starts_at_the_meta_election(self) -> None:
        """The meta leader is due after the heal, and other leaders after that, because the metadata defines groups.

        Found by ``chaos`` with seed 10920, and by ``damaged_disk`` with seed 18.
        """
        late = quiet(10, 90 * SECOND), led(14 * SECOND, "n1", 2, group=META), led(32 * SECOND, "n2", 2)

        assert verdict("L1", *late).ok
        assert verdict("L4", *late).ok
        assert breaks(verdict("L1", *late[:2], led(34 * SECOND, "n2", 2)), Kind.LIVENESS, "33.000 s, g had no leader")
        assert breaks(verdict("L4", *late[:2], led(34 * SECOND, "n2", 2)), Kind.LIVENESS, "n2 became leader")
        assert breaks(verdict("L1", late[0], led(20 * SECOND, "n1", 2, group=META)), Kind.LIVENESS, f"{META} had no")

    def test_deposed_leader_does_not_count_as_a_leader(self) -> None:
        """A server that was deposed no longer counts as the leader."""
        deposed = led(5, "n1", 2, mark=Mark.DEPOSED)
        assert not verdict("L1", led(1, "n1", 1), deposed, quiet(10, 60 * SECOND)).ok

    def test_run_ending_before_the_deadline_does_not_pass_liveness(self) -> None:
        """A run that ends before the liveness bound does not pass L1."""
        assert not verdict("L1", led(1, "n1", 1), quiet(10, SECOND)).ok

    def test_leader_liveness_is_not_checked_without_leader_records(self) -> None:
        """If publishes are acknowledged but no leader is recorded, L1 is not checked, however long the run was."""
        short = verdict("L1", acked(1, 1, 0, 1), quiet(10, SECOND))

        assert (short.label, short.note) == ("not checked", "leadership changes were not recorded")

    def test_unacked_publish_after_the_heal_is_flagged(self) -> None:
        """A publish that starts after the heal and the bound violates L3 if it is not acknowledged."""
        open_end = unknown(1, 50 * SECOND)
        assert breaks(verdict("L3", open_end, quiet(10, 60 * SECOND)), Kind.LIVENESS, "v1")

    def test_publish_to_a_dead_server_after_the_heal_is_excused(self) -> None:
        """Vectors may kill servers after the heal. The first publish to a server that lost power earlier also fails."""
        killed, quiet_run = Marked(50 * SECOND - 1, Mark.KILLED, "n2"), quiet(10, 60 * SECOND)
        assert verdict("L3", killed, unknown(1, 50 * SECOND), quiet_run).ok
        gone = Marked(5, Mark.POWER_FAILED, "n2")
        invoked = Invoked(50 * SECOND, "p1", 1, "S", "v1")
        broken = Completed(50 * SECOND + 5, "p1", 1, Outcome.UNKNOWN, error=CONNECTION_BROKE)
        assert verdict("L3", gone, invoked, broken, quiet_run).ok
        assert not verdict("L3", gone, acked(2, 1, 6, 7), invoked, broken, quiet_run).ok
        assert not verdict("L3", gone, invoked, replace(broken, error="timed out"), quiet_run).ok

    def test_publish_that_hangs_past_the_heal_is_flagged(self) -> None:
        """A client that still waits long after the heal violates L3. A client that has moved on does not."""
        waiting = Invoked(5, "p1", 1, "S", "v1")
        assert breaks(verdict("L3", waiting, quiet(10, 60 * SECOND)), Kind.LIVENESS, "v1", "ended without a response")
        assert verdict("L3", waiting, acked(2, 1, 6, 7), quiet(10, 60 * SECOND)).ok
        assert verdict("L3", unknown(1, 5), quiet(10, 60 * SECOND)).ok
        assert verdict("L3", waiting, quiet(10, 20 * SECOND)).ok, "it had no time to find the new leader"

    def test_election_long_after_the_heal_is_flagged(self) -> None:
        """Leadership that still changes when the bound has passed breaks L4."""
        late = led(50 * SECOND, "n2", 9)
        assert breaks(verdict("L4", led(1, "n1", 1), quiet(10, 60 * SECOND), late), Kind.LIVENESS, "n2", "term 9")
        assert verdict("L4", led(1, "n1", 1), quiet(10, 60 * SECOND)).ok


class TestCommits:
    """R7."""

    def test_wiped_server_counts_as_durable_until_it_reports_again(self) -> None:
        """A clogged link can delay a wiped server's earlier acks. Found by ``chaos_of_five`` with seed 200421."""
        late, servers = 20 * SECOND, ("n1", "n2", "n3")
        lost = Marked(SECOND, Mark.WIPED, "n2")
        back = Logged(2 * SECOND, "n2", "g", 3, 1, 7, committed=True)
        counted = Logged(late, "n1", "g", 9, 1, 7, committed=True, voters=servers, durable=("n1",))

        assert verdict("R8", lost, counted).ok
        assert breaks(verdict("R8", lost, back, counted), Kind.SAFETY, "3 voters", "durable on n1")

    def test_server_that_left_a_group_may_vote_again_in_the_same_term(self) -> None:
        """The server rejoins with an empty log. Its votes in other groups still bind it."""
        votes = Voted(1, "n5", "g", 3, "n4"), Voted(9, "n5", "g", 3, "n2")

        assert verdict("R6", votes[0], Marked(5, Mark.LEFT, "n5", "g"), votes[1]).ok
        assert breaks(
            verdict("R6", votes[0], Marked(5, Mark.LEFT, "n5", "h"), votes[1]),
            Kind.SAFETY,
            "the vote for n4 in term 3",
        )

    def test_commit_index_may_drop_after_leaving_the_group(self) -> None:
        """A paused server may commit and leave at the same instant. It rejoins the group with an empty log.

        Found by ``chaos_of_five`` with seed 60288.
        """
        before, after = (Logged(at, "n1", "g", index, 1, 7, committed=True) for at, index in ((5, 338), (9, 256)))

        assert verdict("R7", before, Marked(5, Mark.LEFT, "n1", "g"), after).ok
        assert breaks(verdict("R7", Marked(5, Mark.STARTED, "n1"), before, after), Kind.SAFETY, "decreased to 256")


class TestMembers:
    """R9."""

    def test_memberships_are_compared_in_log_order_not_in_time_order(self) -> None:
        """Memberships are ordered by the log, so a paused leader may commit with an old membership last.

        Found by ``chaos_of_five`` with seed 50334.
        """
        five, four, three = (tuple(f"n{number}" for number in range(1, last + 1)) for last in (5, 4, 3))
        counted = [
            Logged(at, "n1", "g", index, term, 7, committed=True, voters=voters, durable=voters)
            for at, index, term, voters in ((1, 64, 2, five), (2, 72, 2, four), (3, 73, 2, three), (4, 62, 1, five))
        ]

        assert verdict("R9", counted).ok
        assert breaks(
            verdict("R9", counted[0], counted[2]), Kind.SAFETY, "became n1, n2, n3,", "two disjoint majorities"
        )

    def test_quorum_overlap_is_not_required_after_losing_a_majority(self) -> None:
        """If a majority is permanently lost, the operator lets the remaining members continue with new ones."""
        old, new = (
            Logged(at, "n1", "g", at, 2, 7, committed=True, voters=voters, durable=voters)
            for at, voters in ((10, ("n1", "n2", "n3")), (20, ("n1", "n4")))
        )
        first = Marked(11, Mark.GONE, "n2")

        assert verdict("R9", old, first, Marked(12, Mark.GONE, "n3"), new).ok
        assert not verdict("R9", old, first, new, Marked(21, Mark.GONE, "n3")).ok


class TestPlacement:
    """M3."""

    def test_unanswered_update_may_determine_the_final_placement(self) -> None:
        """A request with a late or missing response may have been applied last, but one that was answered may not."""
        wish = StreamTerms(num_replicas=1)
        early = Requested(5, "admin", 901, Action.UPDATE_STREAM, "S", stream=wish)
        last = created("S", at=7, terms=StreamTerms(num_replicas=3))
        placed = Placed(20, "S", ("n1",))

        assert verdict("M3", early, last, placed).ok
        answered = Completed(6, "admin", 901, Outcome.OK)
        assert breaks(verdict("M3", early, answered, last, placed), Kind.SAFETY, "S was assigned to n1", "3 replicas")
        assert verdict("M3", early, replace(answered, attempts=2), last, placed).ok


def test_a_safety_violation_outweighs_a_liveness_violation() -> None:
    """The exit code of a run with both kinds is that of safety."""
    both = check_history(history(acked(1, 1, 0, 1), holds("n1", (1, "other"))))

    assert {v.kind for v in both.verdicts} == {Kind.OK, Kind.SAFETY, Kind.LIVENESS}
    assert (both.kind, choose_exit_code_of_run(both)) == (Kind.SAFETY, Exit.FAILED)


class TestCopies:
    """P12."""

    @staticmethod
    def judged(mirrored: list[tuple[int, str]], sourced: list[tuple[int, str]]) -> Verdict:
        """Check the copies of a stream that holds v1 at sequence 1 and v2 at sequence 4."""
        streams = {"S": [(1, "v1"), (4, "v2")], "M": mirrored, "C": sourced}
        observed = [Observed(90, "n1", name, held[-1][0], "", tuple(held)) for name, held in streams.items()]
        return verdict("P12", Copies(80, "M", "S", is_mirror=True), Copies(80, "C", "S", is_mirror=False), *observed)

    def test_mirror_with_same_sequences_and_source_in_order_pass(self) -> None:
        """A mirror with the origin's sequences and a source with the origin's order satisfy P12."""
        assert self.judged([(1, "v1"), (4, "v2")], [(1, "v1"), (2, "v2")]).ok

    def test_lost_duplicated_or_renumbered_copy_is_flagged(self) -> None:
        """Each difference violates P12, and the finding gives its position."""
        good = [(1, "v1"), (4, "v2")]
        assert breaks(
            self.judged([(1, "v1"), (2, "v2")], good),
            Kind.SAFETY,
            "M on n1",
            "v2 at sequence 2",
            "has it at sequence 4",
        )
        assert breaks(self.judged(good, [(1, "v1"), (2, "v1"), (3, "v2")]), Kind.SAFETY, "C on n1", "v1 at sequence 2")
        assert breaks(self.judged(good, [(1, "v1")]), Kind.SAFETY, "expected v2", "had 1 message without it")


def test_double_store_window_exists_only_if_the_old_leader_returns() -> None:
    """A message sent to two leaders may be stored by both, but only if the replaced leader is elected again."""
    group = "$G/S-a"
    marks = [
        Marked(1 * SECOND, Mark.LED, "n1", group, 1),
        Marked(20 * SECOND, Mark.LED, "n2", group, 2),
        Marked(22 * SECOND, Mark.DEPOSED, "n1", group, 1),
        Marked(23 * SECOND, Mark.DEPOSED, "n2", group, 2),
    ]
    again = Marked(24 * SECOND, Mark.LED, "n1", group, 3)

    assert deposed_then_reelected_spans([*marks, again], "S", SECOND) == [(19 * SECOND, 24 * SECOND)]
    assert deposed_then_reelected_spans([*marks, again], "T", SECOND) == []
    assert deposed_then_reelected_spans([*marks, replace(again, server="n2")], "S", SECOND) == []
