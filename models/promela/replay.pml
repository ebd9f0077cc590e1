/* Is what a group did possible in raft.pml?

   A history is a process that says one transition after the other, and after each step of a server what the server is
   then.  `refjs.models.specification.spin` writes it behind this file and lets SPIN play it; a transition that the rules
   do not allow here, or that ends in another state than they say, fails the assertion that tells why. */

#include "raft.pml"

mtype = { Enter, Resign, Campaign, Vote, TellVote, Win, Append, Change, Conclude, Store, Take, Learn, Install, Compact };

chan does  = [0] of { mtype, byte, byte, INDEX };                   /* what, server; server, term or set; index */
chan is    = [0] of { byte, byte, byte, byte, INDEX, byte, INDEX }; /* server, term, vote, role, length, last, commit */
chan again = [0] of { byte, byte, byte, INDEX, byte, INDEX };       /* server, term, vote, length, last, snapshot */

byte s, c, new_term, new_vote, new_role, new_last;
INDEX i, new_length, new_commit;

/* What a disk may have: of each term, whom a server has voted for, and its longest log that ended in that term. */
byte chose[(TERMS + 1) * SERVERS];
INDEX held[(TERMS + 1) * SERVERS];
hidden int era;
hidden byte was_held;

/* Somebody must have asked for votes in a term before others can hear of it. */
inline check_known(t)
{
    count = 0; k = 0;
    do
    :: k < SERVERS -> count = count + asked[of(t, k)]; k++
    :: else -> break
    od;
    assert(count > 0)
}

/* A restart finds all that was promised: the term, the vote in it, and the log that others count on. */
inline check_kept(s)
{
    assert(new_term >= kept_term[s]);
    assert(new_term > kept_term[s] || kept_vote[s] == NOBODY || new_vote == kept_vote[s]);
    compare(kept_length[s], kept_last[s], new_length, new_last);
    assert(common == kept_length[s])
}

/* And it finds nothing that the server never had: no later term, no other vote, no other log, no further snapshot. */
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
