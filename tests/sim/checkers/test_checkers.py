"""Every judge lets good histories pass and names what is wrong with a bad one."""

from __future__ import annotations

from msgspec.structs import replace

from refjs.cluster.logs import META
from sim.checkers.catalogue import PROPERTY_IDS, check_history
from sim.checkers.uptimes import overtaken_and_back
from sim.checkers.verdict import Exit, Kind, Verdict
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


def test_a_good_history_passes_every_judge() -> None:
    """A history in which everything went well is OK by every property."""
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
    assert result.exit_code is Exit.OK


class TestLinearizableAppends:
    """P1."""

    def test_overlapping_appends_may_have_either_order(self) -> None:
        """Two appends that overlap in time may stand in either order."""
        assert verdict("P1", acked(1, 2, 0, 10), acked(2, 1, 5, 15)).ok

    def test_an_append_after_an_acknowledged_one_stands_after_it(self) -> None:
        """An append that began after another's acknowledgement breaks P1 with a lower sequence."""
        assert breaks(verdict("P1", acked(1, 2, 0, 10), acked(2, 1, 11, 15)), Kind.SAFETY, "v2", "v1", "above 2")

    def test_the_violation_may_span_other_appends(self) -> None:
        """The earliest completion counts, not the neighbour's."""
        assert breaks(
            verdict("P1", acked(1, 3, 0, 10), acked(2, 2, 0, 99), acked(3, 1, 11, 98)), Kind.SAFETY, "v3", "v1"
        )

    def test_a_stored_publish_of_unknown_outcome_takes_part(self) -> None:
        """An unacknowledged publish that is stored must have begun before later sequences were acknowledged."""
        stored = holds("n1", (1, "v2"), (2, "v1"))

        assert breaks(verdict("P1", acked(1, 2, 0, 10), unknown(2, 11), stored), Kind.SAFETY, "v2")
        assert verdict("P1", acked(1, 2, 0, 10), unknown(2, 9), stored).ok

    def test_a_duplicate_needs_a_first_publish(self) -> None:
        """An acknowledgement as a duplicate that nothing can have preceded breaks P1."""
        alone = acked(1, 1, 0, 10, message_id="a", duplicate=True)

        assert breaks(verdict("P1", alone), Kind.SAFETY, "no original could have")
        assert verdict("P1", unknown(2, 0, message_id="a"), alone).ok


class TestSequences:
    """P2."""

    def test_a_sequence_given_twice_is_found(self) -> None:
        """Two messages acknowledged with one sequence break P2."""
        assert breaks(verdict("P2", acked(1, 7, 0, 1), acked(2, 7, 2, 3)), Kind.SAFETY, "7", "v1", "v2")

    def test_a_sequence_reused_on_a_server_is_found(self) -> None:
        """A server that holds another message at an acknowledged sequence breaks P2."""
        assert breaks(verdict("P2", acked(1, 1, 0, 1), holds("n2", (1, "v9"))), Kind.SAFETY, "n2", "v9", "v1")

    def test_a_log_out_of_order_is_found(self) -> None:
        """Sequences that do not grow along a server's log break P2."""
        stored = holds("n1", (2, "v2"), (1, "v1"))
        assert breaks(
            verdict("P2", acked(1, 1, 0, 1), acked(2, 2, 0, 1), stored),
            Kind.SAFETY,
            "after 2",
            "1 followed out of order",
        )

    def test_sequence_zero_is_found(self) -> None:
        """An acknowledgement without a sequence breaks P2."""
        assert not verdict("P2", acked(1, 0, 0, 1)).ok


class TestNothingLost:
    """P3."""

    def test_losses_are_placed_as_prefix_middle_and_postfix(self) -> None:
        """A message lost everywhere is reported by its place among its client's messages."""
        publishes = [acked(n, n, n, n) for n in range(1, 6)]
        found = verdict("P3", *publishes, holds("n1", (2, "v2"), (4, "v4")), holds("n2", (2, "v2"), (4, "v4")))

        assert found.kind is Kind.SAFETY
        assert ["prefix" in found.findings[0], "middle" in found.findings[1], "postfix" in found.findings[2]] == [
            True
        ] * 3

    def test_a_loss_on_one_server_is_that_servers(self) -> None:
        """A message that one server alone lacks is reported with that server."""
        both = acked(1, 1, 0, 1), acked(2, 2, 2, 3)
        found = verdict("P3", *both, holds("n1", (1, "v1"), (2, "v2")), holds("n2", (2, "v2")))

        assert breaks(found, Kind.SAFETY, "n2 alone lacks 1", "v1")

    def test_a_server_behind_has_lost_nothing_yet(self) -> None:
        """What a server lacks behind its last sequence is a matter of catching up, L2."""
        both = acked(1, 1, 0, 1), acked(2, 2, 2, 3)
        assert verdict("P3", *both, holds("n1", (1, "v1"), (2, "v2")), holds("n2", (1, "v1"))).ok

    def test_an_altered_message_is_lost(self) -> None:
        """Another value at the acknowledged sequence counts as a loss."""
        assert not verdict("P3", acked(1, 1, 0, 1), holds("n1", (1, "v2"))).ok

    def test_a_stream_that_is_gone_is_found(self) -> None:
        """Acknowledged publishes without any server that holds the stream break P3, where somebody looked."""
        found = verdict("P3", acked(1, 1, 0, 1), Listed(9, "n1", ()))
        assert breaks(found, Kind.SAFETY, "no server holds the stream S")

    def test_what_nobody_looked_at_is_not_judged(self) -> None:
        """Where it was not recorded what servers hold, acknowledged publishes are neither lost nor kept."""
        assert verdict("P3", acked(1, 1, 0, 1)).word == "not checked"

    def test_an_unacknowledged_publish_may_be_lost(self) -> None:
        """Nothing is promised of a publish with an unknown outcome."""
        assert verdict("P3", unknown(1, 0), holds("n1")).ok


class TestNoPhantoms:
    """P4."""

    def test_a_recovered_publish_is_allowed_and_counted(self) -> None:
        """A publish of unknown outcome may be stored."""
        found = verdict("P4", unknown(1, 0), holds("n1", (1, "v1")))

        assert (found.ok, found.note) == (True, "1 unacknowledged publish stored")

    def test_a_message_that_nobody_published_is_found(self) -> None:
        """A stored value without an invocation breaks P4."""
        assert breaks(verdict("P4", holds("n1", (1, "ghost"))), Kind.SAFETY, "n1", "ghost")

    def test_a_message_is_not_stored_more_often_than_it_was_sent(self) -> None:
        """Two copies of what was sent once break P4; each of two publishes with one value may be stored."""
        twice = holds("n1", (1, "v"), (2, "v"))

        assert breaks(verdict("P4", acked(1, 1, 0, 1, message_id="v"), twice), Kind.SAFETY, "n1 held 2 copies")
        assert verdict("P4", acked(1, 1, 0, 1, message_id="v"), acked(2, 2, 2, 3, message_id="v"), twice).ok

    def test_a_refused_publish_must_not_be_stored(self) -> None:
        """A publish that failed for certain breaks P4 when it is stored."""
        assert not verdict("P4", unknown(1, 0, outcome=Outcome.FAIL), holds("n1", (1, "v1"))).ok


class TestDeduplicated:
    """P6."""

    def test_duplicates_name_the_stored_sequence(self) -> None:
        """A second publish with the same ID is acknowledged as a duplicate of the first."""
        first, second = acked(1, 4, 0, 1, message_id="a"), acked(2, 4, 2, 3, message_id="a", duplicate=True)
        assert verdict("P6", first, second, holds("n1", (4, "a"))).ok

    def test_two_sequences_for_one_id_are_found(self) -> None:
        """One ID acknowledged with two sequences breaks P6."""
        two = acked(1, 4, 0, 1, message_id="a"), acked(2, 5, 2, 3, message_id="a")
        assert breaks(verdict("P6", *two), Kind.SAFETY, "it got sequence 5")

    def test_a_duplicate_acknowledged_as_new_is_found(self) -> None:
        """One ID acknowledged twice as new breaks P6."""
        two = acked(1, 4, 0, 1, message_id="a"), acked(2, 4, 2, 3, message_id="a")
        assert breaks(verdict("P6", *two), Kind.SAFETY, "acknowledged as new")

    def test_a_message_stored_twice_is_found(self) -> None:
        """One ID stored twice breaks P6, whatever the acknowledgements said."""
        stored = holds("n1", (4, "a"), (5, "a"))
        assert breaks(verdict("P6", acked(1, 4, 0, 1, message_id="a"), stored), Kind.SAFETY, "n1", "2 copies")

    def test_after_the_window_the_id_is_new(self) -> None:
        """An ID that comes again after the window may be stored again."""
        late = acked(2, 5, 121 * SECOND, 122 * SECOND, message_id="a")
        assert verdict("P6", acked(1, 4, 0, 1, message_id="a"), late).ok

    def test_a_window_that_was_short_once_is_not_judged_by_what_it_is_now(self) -> None:
        """What a stream had forgotten before an update it may store again."""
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

    def test_one_publish_may_be_stored_again_if_it_is_tried_for_longer_than_the_window(self) -> None:
        """A client that gets no answer sends the same message again, and its stream may have forgotten the first."""
        stored = holds("n1", (4, "a"), (5, "a"))
        invoked = Invoked(0, "p1", 1, "S", "a", "a")
        completed = Completed(121 * SECOND, "p1", 1, Outcome.OK, 5, attempts=2)
        assert verdict("P6", invoked, completed, stored).ok
        assert not verdict("P6", invoked, replace(completed, attempts=1), stored).ok


class TestConsumers:
    """C3, C4, C6."""

    def test_a_floor_that_moves_back_is_found(self) -> None:
        """An ack floor below an earlier one of the same server breaks C3."""
        assert breaks(
            verdict("C3", delivered(1, 1), floor(2, 1), floor(3, 0)), Kind.SAFETY, "ack floor 0", "at least 1"
        )

    def test_a_floor_over_an_undelivered_message_is_found(self) -> None:
        """An ack floor that covers a stored message before its delivery breaks C3."""
        stored = holds("n1", (1, "v1"), (2, "v2"))
        found = verdict("C3", delivered(1, 1), floor(2, 2), delivered(3, 2), stored)

        assert breaks(found, Kind.SAFETY, "sequence 2 had not been delivered")

    def test_a_message_that_is_never_delivered_is_found(self) -> None:
        """An acknowledged publish that no delivery carries breaks C4, a matter of liveness."""
        assert breaks(verdict("C4", acked(1, 1, 0, 1)), Kind.LIVENESS, "v1", CONSUMER)

    def test_a_delivery_after_the_double_ack_is_found(self) -> None:
        """A message delivered after its acknowledgement was confirmed breaks C6."""
        confirmed = AckConfirmed(2, "c1", CONSUMER, 1)

        assert verdict("C6", delivered(1, 1), confirmed).ok
        assert breaks(verdict("C6", delivered(1, 1), confirmed, delivered(9, 1, 2)), Kind.SAFETY, "sequence 1")
        again = AckConfirmed(10, "c1", CONSUMER, 1)
        assert not verdict("C6", delivered(1, 1), confirmed, delivered(9, 1, 2), again).ok

    def test_a_leader_that_was_overtaken_ends_a_pull_for_itself_only(self) -> None:
        """After ``409 Leadership Change`` nothing comes, unless two servers led when the client asked (C5).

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

    def test_a_pull_that_a_cut_link_held_back_reaches_the_next_leader(self) -> None:
        """Found by ``chaos_of_five`` with seed 100378: a server led again when the heal brought it an old request."""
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

    def test_unequal_messages_are_divergence(self) -> None:
        """Replicas of equal length that hold different messages break R11 as safety."""
        found = verdict("R11", holds("n1", (1, "a")), holds("n2", (1, "b")))
        assert breaks(found, Kind.SAFETY, "a at sequence 1", "b at sequence 1")

    def test_unequal_digests_are_divergence(self) -> None:
        """Equal messages with unequal digests break R11 too: state is more than messages."""
        assert not verdict("R11", holds("n1", (1, "a")), holds("n2", (1, "a"), digest="other")).ok

    def test_a_replica_behind_is_a_matter_of_liveness(self) -> None:
        """A replica that lags, or holds nothing, breaks L2 and not R11."""
        assert verdict("R11", holds("n1", (1, "a")), holds("n2")).ok
        assert breaks(
            verdict("L2", holds("n1", (1, "a")), holds("n2")), Kind.LIVENESS, "n2 was at sequence 0", "1 as on n1"
        )
        both = Placed(100, "S", ("n1", "n2"))
        assert breaks(verdict("L2", holds("n1", (1, "a")), both), Kind.LIVENESS, "n2 was at sequence 0")

    def test_a_server_that_is_down_is_not_asked(self) -> None:
        """A server that was killed and did not start again is left out."""
        there = holds("n1", (1, "a")), Placed(100, "S", ("n1", "n2"))
        assert verdict("L2", Marked(1, Mark.KILLED, "n2"), *there).ok
        assert not verdict("L2", Marked(1, Mark.KILLED, "n2"), Marked(2, Mark.STARTED, "n2"), *there).ok


class TestLeaders:
    """R1, L1, L3, L4."""

    def test_two_leaders_of_a_term_are_found(self) -> None:
        """Two servers that lead one group in one term break R1."""
        assert verdict("R1", led(1, "n1", 1), led(2, "n2", 2)).ok
        assert breaks(verdict("R1", led(1, "n1", 3), led(2, "n2", 3)), Kind.SAFETY, "n1", "n2", "term 3")

    def test_no_leader_at_the_bound_is_found(self) -> None:
        """A group whose leader died and was not replaced in time breaks L1."""
        dead = [led(1, "n1", 1), Marked(2, Mark.KILLED, "n1")]

        assert breaks(verdict("L1", *dead, quiet(10, 60 * SECOND)), Kind.LIVENESS, "g had no leader")
        assert breaks(
            verdict("L1", *dead, led(30 * SECOND, "n2", 2), quiet(10, 60 * SECOND)), Kind.LIVENESS, "g had no"
        )
        assert verdict("L1", *dead, led(12 * SECOND, "n2", 2), quiet(10, 60 * SECOND)).ok

    def test_the_metadata_comes_first(self) -> None:
        """The metadata's leader is due after the heal, any other one after that: servers know their groups from it.

        Found by ``chaos`` with seed 10920, and by ``damaged_disk`` with seed 18.
        """
        late = quiet(10, 90 * SECOND), led(14 * SECOND, "n1", 2, group=META), led(32 * SECOND, "n2", 2)

        assert verdict("L1", *late).ok
        assert verdict("L4", *late).ok
        assert breaks(verdict("L1", *late[:2], led(34 * SECOND, "n2", 2)), Kind.LIVENESS, "33.000 s, g had no leader")
        assert breaks(verdict("L4", *late[:2], led(34 * SECOND, "n2", 2)), Kind.LIVENESS, "n2 became leader")
        assert breaks(verdict("L1", late[0], led(20 * SECOND, "n1", 2, group=META)), Kind.LIVENESS, f"{META} had no")

    def test_a_deposed_leader_is_none(self) -> None:
        """A server that was deposed leads no more."""
        deposed = led(5, "n1", 2, mark=Mark.DEPOSED)
        assert not verdict("L1", led(1, "n1", 1), deposed, quiet(10, 60 * SECOND)).ok

    def test_a_run_too_short_to_tell_is_no_success(self) -> None:
        """A run that ends before the bound does not pass for live."""
        assert not verdict("L1", led(1, "n1", 1), quiet(10, SECOND)).ok

    def test_who_leads_may_not_be_recorded(self) -> None:
        """Where publishes are acknowledged and nobody is said to lead, L1 is not judged, however long the run was."""
        short = verdict("L1", acked(1, 1, 0, 1), quiet(10, SECOND))

        assert (short.word, short.note) == ("not checked", "leadership changes were not recorded")

    def test_an_unanswered_publish_after_the_heal_is_found(self) -> None:
        """A publish begun after heal and bound that is not acknowledged breaks L3."""
        open_end = unknown(1, 50 * SECOND)
        assert breaks(verdict("L3", open_end, quiet(10, 60 * SECOND)), Kind.LIVENESS, "v1")

    def test_a_publish_may_be_lost_with_a_server_after_the_heal(self) -> None:
        """A conversation ends servers; and the first publish to one that lost its power long ago is sent in vain."""
        killed, quiet_run = Marked(50 * SECOND - 1, Mark.KILLED, "n2"), quiet(10, 60 * SECOND)
        assert verdict("L3", killed, unknown(1, 50 * SECOND), quiet_run).ok
        gone = Marked(5, Mark.POWER_FAILED, "n2")
        invoked = Invoked(50 * SECOND, "p1", 1, "S", "v1")
        broken = Completed(50 * SECOND + 5, "p1", 1, Outcome.UNKNOWN, error=CONNECTION_BROKE)
        assert verdict("L3", gone, invoked, broken, quiet_run).ok
        assert not verdict("L3", gone, acked(2, 1, 6, 7), invoked, broken, quiet_run).ok
        assert not verdict("L3", gone, invoked, replace(broken, error="timed out"), quiet_run).ok

    def test_a_publish_that_waits_for_ever_is_found(self) -> None:
        """A client that began before the heal, and still waits long after it, breaks L3; one that went on does not."""
        waiting = Invoked(5, "p1", 1, "S", "v1")
        assert breaks(verdict("L3", waiting, quiet(10, 60 * SECOND)), Kind.LIVENESS, "v1", "ended without a response")
        assert verdict("L3", waiting, acked(2, 1, 6, 7), quiet(10, 60 * SECOND)).ok
        assert verdict("L3", unknown(1, 5), quiet(10, 60 * SECOND)).ok
        assert verdict("L3", waiting, quiet(10, 20 * SECOND)).ok, "it had no time to find the new leader"

    def test_an_election_long_after_the_heal_is_found(self) -> None:
        """Leadership that still changes when the bound has passed breaks L4."""
        late = led(50 * SECOND, "n2", 9)
        assert breaks(verdict("L4", led(1, "n1", 1), quiet(10, 60 * SECOND), late), Kind.LIVENESS, "n2", "term 9")
        assert verdict("L4", led(1, "n1", 1), quiet(10, 60 * SECOND)).ok


class TestCommits:
    """R7."""

    def test_a_lost_disk_counts_until_its_server_is_heard_of_again(self) -> None:
        """Its answers may be held back as long as a link is clogged.  Found by ``chaos_of_five`` with seed 200421."""
        late, servers = 20 * SECOND, ("n1", "n2", "n3")
        lost = Marked(SECOND, Mark.WIPED, "n2")
        back = Logged(2 * SECOND, "n2", "g", 3, 1, 7, committed=True)
        counted = Logged(late, "n1", "g", 9, 1, 7, committed=True, voters=servers, durable=("n1",))

        assert verdict("R8", lost, counted).ok
        assert breaks(verdict("R8", lost, back, counted), Kind.SAFETY, "3 voters", "durable on n1")

    def test_who_left_a_group_has_forgotten_its_vote_there(self) -> None:
        """It joins anew with an empty log; in its other groups it stays bound."""
        votes = Voted(1, "n5", "g", 3, "n4"), Voted(9, "n5", "g", 3, "n2")

        assert verdict("R6", votes[0], Marked(5, Mark.LEFT, "n5", "g"), votes[1]).ok
        assert breaks(
            verdict("R6", votes[0], Marked(5, Mark.LEFT, "n5", "h"), votes[1]),
            Kind.SAFETY,
            "the vote for n4 in term 3",
        )

    def test_a_server_may_leave_in_the_moment_in_which_it_learns_much(self) -> None:
        """A server that was paused may commit and leave at once; back in the group it begins with an empty log.

        Found by ``chaos_of_five`` with seed 60288.
        """
        before, after = (Logged(at, "n1", "g", index, 1, 7, committed=True) for at, index in ((5, 338), (9, 256)))

        assert verdict("R7", before, Marked(5, Mark.LEFT, "n1", "g"), after).ok
        assert breaks(verdict("R7", Marked(5, Mark.STARTED, "n1"), before, after), Kind.SAFETY, "decreased to 256")


class TestMembers:
    """R9."""

    def test_an_overtaken_leader_counts_by_the_members_of_its_time(self) -> None:
        """Memberships follow one another in the log; a server that was paused may count by an old one last.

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

    def test_members_that_are_gone_decide_nothing(self) -> None:
        """Where most of them are, the operator lets the rest go on with others."""
        old, new = (
            Logged(at, "n1", "g", at, 2, 7, committed=True, voters=voters, durable=voters)
            for at, voters in ((10, ("n1", "n2", "n3")), (20, ("n1", "n4")))
        )
        first = Marked(11, Mark.GONE, "n2")

        assert verdict("R9", old, first, Marked(12, Mark.GONE, "n3"), new).ok
        assert not verdict("R9", old, first, new, Marked(21, Mark.GONE, "n3")).ok


class TestPlacement:
    """M3."""

    def test_what_was_asked_before_may_be_carried_out_later(self) -> None:
        """A request whose answer came late, or never, may have been carried out last; one that was answered not."""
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
    assert (both.kind, both.exit_code) == (Kind.SAFETY, Exit.SAFETY)


class TestCopies:
    """P12."""

    @staticmethod
    def judged(mirrored: list[tuple[int, str]], sourced: list[tuple[int, str]]) -> Verdict:
        """Judge the copies of a stream that holds v1 at 1 and v2 at 4."""
        streams = {"S": [(1, "v1"), (4, "v2")], "M": mirrored, "C": sourced}
        observed = [Observed(90, "n1", name, held[-1][0], "", tuple(held)) for name, held in streams.items()]
        return verdict("P12", Copies(80, "M", "S", is_mirror=True), Copies(80, "C", "S", is_mirror=False), *observed)

    def test_a_mirror_keeps_sequences_and_a_source_the_order(self) -> None:
        """Both are what the property asks for."""
        assert self.judged([(1, "v1"), (4, "v2")], [(1, "v1"), (2, "v2")]).ok

    def test_what_is_lost_doubled_or_moved_is_named(self) -> None:
        """Each difference breaks P12, with its place."""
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


def test_what_went_to_two_leaders_may_be_stored_by_both() -> None:
    """Only where the one that was overtaken leads again: else it stores nothing."""
    group = "$G/S-a"
    marks = [
        Marked(1 * SECOND, Mark.LED, "n1", group, 1),
        Marked(20 * SECOND, Mark.LED, "n2", group, 2),
        Marked(22 * SECOND, Mark.DEPOSED, "n1", group, 1),
        Marked(23 * SECOND, Mark.DEPOSED, "n2", group, 2),
    ]
    again = Marked(24 * SECOND, Mark.LED, "n1", group, 3)

    assert overtaken_and_back([*marks, again], "S", SECOND) == [(19 * SECOND, 24 * SECOND)]
    assert overtaken_and_back([*marks, again], "T", SECOND) == []
    assert overtaken_and_back([*marks, replace(again, server="n2")], "S", SECOND) == []
