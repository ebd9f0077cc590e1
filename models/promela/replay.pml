/* A driver that checks whether raft.pml allows the recorded history of a Raft group.

   A history is a process that sends the recorded transitions in order. After each step of a server, the history also sends
   that server's recorded state. `refjs.models.specification.spin` appends the history to this file and runs it in SPIN.
   An assertion fails if the specification forbids a transition or if the transition leads to a different state. */

#include "raft.pml"

mtype = { Enter, Resign, Campaign, Vote, TellVote, Win, Append, Change, Conclude, Store, Take, Learn, Install, Compact };

/* The argument of an action is a server, a term or a set of servers. */
chan does  = [0] of { mtype, byte, byte, INDEX };                   /* action, server, argument, index */
chan is    = [0] of { byte, byte, byte, byte, INDEX, byte, INDEX }; /* server, term, vote, role, length, last, commit */
chan again = [0] of { byte, byte, byte, INDEX, byte, INDEX };       /* server, term, vote, length, last, snapshot */

byte s, c, new_term, new_vote, new_role, new_last;
INDEX i, new_length, new_commit;

/* The state that a disk could contain. For each server and term, these arrays record the votes cast and the length of the
   longest log that ended in that term. */
byte chose[(TERMS + 1) * SERVERS];
INDEX held[(TERMS + 1) * SERVERS];
hidden int era;
hidden byte was_held;

/* A server can learn of a term only after some candidate has requested votes in that term. */
inline check_known(t)
{
    count = 0; k = 0;
    do
    :: k < SERVERS -> count = count + asked[of(t, k)]; k++
    :: else -> break
    od;
    assert(count > 0)
}

/* A restarted server must recover the term, the vote and the log entries that its earlier messages relied on. */
inline check_kept(s)
{
    assert(new_term >= kept_term[s]);
    assert(new_term > kept_term[s] || kept_vote[s] == NOBODY || new_vote == kept_vote[s]);
    compare(kept_length[s], kept_last[s], new_length, new_last);
    assert(common == kept_length[s])
}

/* A restarted server must not recover a term, vote, log or snapshot that it never had. */
inline check_had(s)
{
    assert(new_term <= term[s]);
    assert(new_vote == NOBODY || (new_vote < SERVERS && has(chose[of(new_term, s)], new_vote)));
    was_held = (new_length == 0 && new_last == 0);
    era = new_last;
    do
    :: era <= TERMS && !was_held ->
        compare(held[of(era, s)], era, new_length, new_last);
        was_held = (common == new_length && new_length > begin[new_last]); era++
    :: else -> break
    od;
    assert(was_held);
    assert(i <= commit[s] && i <= new_length)
}

inline note_had(s)
{
    if
    :: vote[s] != NOBODY -> chose[of(term[s], s)] = chose[of(term[s], s)] | (1 << vote[s])
    :: else
    fi;
    if
    :: length[s] > held[of(last[s], s)] -> held[of(last[s], s)] = length[s]
    :: else
    fi
}

active proctype group()
{
end:do
    :: does?Enter(s, c, i) -> d_step { check_known(c); assert(c > term[s]); enter(s, c) }
    :: does?Resign(s, _, _) -> role[s] = FOLLOWER
    :: does?Campaign(s, _, _) -> d_step { assert(may_campaign(s)); campaign(s) }
    :: does?Vote(s, c, _) -> d_step { assert(may_vote(s, term[s], c)); cast_vote(s, term[s], c) }
    :: does?TellVote(s, c, _) -> d_step { assert(vote[s] == c); tell_vote(s) }
    :: does?Win(s, _, _) -> d_step { win(s); assert(role[s] == LEADER) }
    :: does?Append(s, _, _) -> d_step { assert(may_propose(s)); append(s, voters_of(s)) }
    :: does?Change(s, c, i) -> d_step { change(s, c); assert(length[s] == i) }
    :: does?Conclude(s, _, i) -> d_step { conclude(s, i); assert(commit[s] == i) }
    :: does?Store(s, c, i) -> d_step {
        assert(c == term[s]); compare(length[s], last[s], tip[c], c); assert(common >= i); tell_stored(s, c, i) }
    :: does?Take(s, c, i) -> d_step { assert(leader[c] != NOBODY && c == term[s] && i <= tip[c]); take(s, c, i) }
    :: does?Learn(s, c, i) -> d_step {
        assert(i <= told[c]); compare(length[s], last[s], tip[c], c); assert(common >= i); learn_commit(s, i) }
    :: does?Install(s, c, i) -> d_step { install(s, c, i); assert(commit[s] == i) }
    :: does?Compact(s, _, i) -> d_step { compact(s, i); assert(base[s] == i) }
    :: again?s, new_term, new_vote, new_length, new_last, i -> d_step {
        check_had(s); check_kept(s); base[s] = i; restart(s, new_term, new_vote, new_length, new_last) }
    :: is?s, new_term, new_vote, new_role, new_length, new_last, new_commit -> d_step {
        assert(term[s] == new_term); assert(vote[s] == new_vote); assert(role[s] == new_role);
        assert(length[s] == new_length && last[s] == new_last); assert(commit[s] == new_commit); note_had(s) }
    od
}
