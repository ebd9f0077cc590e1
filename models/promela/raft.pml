/* Raft as a group of refjs keeps it: votes, logs, snapshots, memberships, and what a power failure may take.

   Written from the rules (docs/spec, and Ongaro's thesis), not from the code.  explore.pml visits every state of it in a
   small scope; replay.pml asks whether what a simulated group did is possible here.  It reads from top to bottom.

   A log is a path in a tree.  Only the leader of a term makes entries of that term, one after the other, behind the log
   with which it was elected.  So each term is a branch, which leaves the branch `parent[t]` behind entry `begin[t]` and
   has grown up to `tip[t]`; and the end of a log, its length and the term of its last entry, tells all that is in it.
   This builds log matching (R3) in, so nothing here checks it; and it rests on one leader a term (R1), which is asserted.

   The network is a notice board.  What was said once may be heard at any time, any number of times, or never.  So a
   message is a fact that stays: who asked for votes with which log, who voted, how far a leader's log and commit index
   have come, and how much of it each follower has stored. */

#ifndef SERVERS
#define SERVERS 3                       /* they are numbered from 0 */
#endif
#ifndef TERMS
#define TERMS   2                       /* the last term; 0 is before the first election */
#endif
#ifndef ENTRIES
#define ENTRIES 4                       /* the longest log */
#endif
#ifndef INDEX
#define INDEX   byte                    /* holds the length of a log */
#endif
#ifndef FOUNDERS
#define FOUNDERS ((1 << SERVERS) - 1)   /* the voters at first: sets of servers have a bit for each */
#endif

#define FOLLOWER  0
#define CANDIDATE 1
#define LEADER    2
#define NOBODY    255

#define of(t, s)      ((t) * SERVERS + (s))
#define entry(t, i)   ((t) * (ENTRIES + 1) + (i))
#define min(a, b)     ((a) < (b) -> (a) : (b))
#define has(set, s)   (((set) >> (s)) & 1)

/* What a server knows, and what its disk must have kept since the server has told something that rests on it. */
byte term[SERVERS], vote[SERVERS] = NOBODY, role[SERVERS], last[SERVERS];
INDEX length[SERVERS], commit[SERVERS];
INDEX base[SERVERS];                    /* all up to here is in its snapshot, and in no log */
byte kept_term[SERVERS], kept_vote[SERVERS] = NOBODY, kept_last[SERVERS];
INDEX kept_length[SERVERS];

/* What was said in each term: by candidates and voters, ... */
bool asked[(TERMS + 1) * SERVERS];
byte asked_last[(TERMS + 1) * SERVERS], votes[(TERMS + 1) * SERVERS];
INDEX asked_length[(TERMS + 1) * SERVERS];
/* ... by the leader, ... */
byte leader[TERMS + 1] = NOBODY, parent[TERMS + 1];
INDEX begin[TERMS + 1], tip[TERMS + 1], told[TERMS + 1];
INDEX since[(TERMS + 1) * (ENTRIES + 1)];               /* what it had committed when it made an entry */
byte voters[(TERMS + 1) * (ENTRIES + 1)] = FOUNDERS;    /* the voters as of an entry */
/* ... and by its followers. */
INDEX stored[(TERMS + 1) * SERVERS];

/* The end of what was ever committed.  No rule asks for it, only assertions do. */
INDEX safe_length;
byte safe_last;

/* Answers of the questions below.  They are no part of a state. */
hidden INDEX common, one, two;
hidden byte found, other, members, count, size, k, its_term;

/* --- questions ------------------------------------------------------------------------------------------------- */

/* Up to where (`common`) are two logs one, given their ends? */
inline compare(length_one, last_one, length_two, last_two)
{
    one = length_one; found = last_one; two = length_two; other = last_two;
    do
    :: found > other -> one = min(one, begin[found]); found = parent[found]
    :: found < other -> two = min(two, begin[other]); other = parent[other]
    :: else -> common = min(one, two); break
    od
}

/* Of which term (`found`) is entry i of a log that ends in term t? */
inline find(i, t)
{
    found = t;
    do
    :: found > 0 && begin[found] >= i -> found = parent[found]
    :: else -> break
    od
}

/* Are more than half of `group` in `some`?  Then `2 * count > size`. */
inline weigh(some, group)
{
    count = 0; size = 0; k = 0;
    do
    :: k < SERVERS -> size = size + has(group, k); count = count + has(some & group, k); k++
    :: else -> break
    od
}
#define MAJORITY (2 * count > size)

#define voters_of(s) voters[entry(last[s], length[s])]  /* a change counts from the moment that it is in the log */

/* --- terms and votes ------------------------------------------------------------------------------------------- */

/* A server that hears of a later term follows in it, and has not voted there. */
inline enter(s, t)
{
    if
    :: t > term[s] -> term[s] = t; vote[s] = NOBODY; role[s] = FOLLOWER
    :: else
    fi
}

#define may_campaign(s) (role[s] != LEADER && has(voters_of(s), s))

inline campaign(s)
{
    term[s] = term[s] + 1; vote[s] = s; role[s] = CANDIDATE
}

/* One vote a term, and for a log that is at least as good: a later last term, or as long in it. */
#define may_vote(s, t, c) (asked[of(t, c)] && term[s] == t && (vote[s] == NOBODY || vote[s] == c) && \
    (asked_last[of(t, c)] > last[s] || (asked_last[of(t, c)] == last[s] && asked_length[of(t, c)] >= length[s])))

inline cast_vote(s, t, c)
{
    if
    :: may_vote(s, t, c) -> vote[s] = c
    :: else
    fi
}

/* A vote is told when the disk has it; a candidate's own is told by asking for others. */
inline tell_vote(s)
{
    kept_term[s] = term[s]; kept_vote[s] = vote[s];
    if
    :: vote[s] != NOBODY -> votes[of(term[s], vote[s])] = votes[of(term[s], vote[s])] | (1 << s)
    :: else
    fi;
    if
    :: role[s] == CANDIDATE && !asked[of(term[s], s)] ->
        asked[of(term[s], s)] = true; asked_length[of(term[s], s)] = length[s]; asked_last[of(term[s], s)] = last[s]
    :: else
    fi
}

/* --- a leader -------------------------------------------------------------------------------------------------- */

inline append(s, group)
{
    members = group;
    length[s] = length[s] + 1; last[s] = term[s];
    tip[term[s]] = length[s]; since[entry(term[s], length[s])] = commit[s]; voters[entry(term[s], length[s])] = members
}

/* Elected by a majority of the voters that its own log names, a leader begins its term with an entry. */
inline win(s)
{
    weigh(votes[of(term[s], s)], voters_of(s));
    if
    :: role[s] == CANDIDATE && MAJORITY ->
        assert(leader[term[s]] == NOBODY);                              /* R1: one leader a term */
        compare(length[s], last[s], safe_length, safe_last);
        assert(common == safe_length || safe_last > term[s]);           /* R4: it has all that was committed before */
        role[s] = LEADER; leader[term[s]] = s;
        begin[term[s]] = length[s]; parent[term[s]] = last[s]; told[term[s]] = commit[s];
        append(s, voters_of(s))
    :: else
    fi
}

/* It takes proposals once an entry of its own term is committed: then it knows what the terms before have committed. */
#define may_propose(s) (role[s] == LEADER && commit[s] > begin[term[s]])

/* One voter more or less, and not before the last change is committed. */
inline change(s, group)
{
    find(commit[s], last[s]);
    members = voters_of(s) ^ (group);
    if
    :: may_propose(s) && voters[entry(found, commit[s])] == voters_of(s) &&
       (group) && members && !(members & (members - 1)) -> append(s, group)
    :: else
    fi
}

/* What one server knows to be committed, is committed on all. */
inline note_commit(s, i)
{
    find(i, last[s]);
    its_term = found;
    compare(i, its_term, safe_length, safe_last);
    assert(common == min(i, safe_length));                              /* R5: the same entries on every server */
    if
    :: i > safe_length -> safe_length = i; safe_last = its_term
    :: else
    fi;
    commit[s] = i
}

/* It commits what a majority has stored, if that is of its own term; led out of the group by that, it follows. */
inline conclude(s, i)
{
    k = 0; members = 0;
    do
    :: k < SERVERS -> members = members | ((stored[of(term[s], k)] >= i -> 1 : 0) << k); k++
    :: else -> break
    od;
    weigh(members, voters_of(s));
    if
    :: role[s] == LEADER && MAJORITY && i > commit[s] && i > begin[term[s]] && i <= length[s] ->
        note_commit(s, i);
        told[term[s]] = i;
        find(i, last[s]);
        if
        :: !has(voters_of(s), s) && voters[entry(found, i)] == voters_of(s) -> role[s] = FOLLOWER
        :: else
        fi
    :: else
    fi
}

/* --- a follower ------------------------------------------------------------------------------------------------ */

/* Its log becomes its leader's up to i: what it has instead, goes.  It is the same with entries and with a snapshot. */
inline take(s, t, i)
{
    compare(length[s], last[s], tip[t], t);
    if
    :: common < i ->
        assert(common >= commit[s]);                                    /* R7: nothing that is committed goes */
        find(i, t);
        length[s] = i; last[s] = found;
        compare(kept_length[s], kept_last[s], length[s], last[s]);
        find(common, kept_last[s]);
        kept_length[s] = common; kept_last[s] = found                   /* what it had promised to keep may go, too */
    :: else
    fi
}

/* Up to i its log is its leader's: so far it believes what its leader says of commits. */
inline learn_commit(s, i)
{
    if
    :: i > commit[s] -> note_commit(s, i)
    :: else
    fi
}

/* A snapshot stands for all up to i, which is committed; the log behind it stays where it agrees. */
inline install(s, t, i)
{
    if
    :: i <= told[t] && i > commit[s] -> take(s, t, i); note_commit(s, i); base[s] = i
    :: else
    fi
}

/* It tells what it has stored when the disk has it.  Only entries of the leader's own term will matter, so others are
   not noted: that saves states, and says a second time what `conclude` asks.  Either guard alone keeps Figure 8 out. */
inline tell_stored(s, t, i)
{
    if
    :: i > begin[t] && i > stored[of(t, s)] -> stored[of(t, s)] = i
    :: else
    fi;
    compare(kept_length[s], kept_last[s], length[s], last[s]);
    if
    :: common == kept_length[s] && i > common -> find(i, last[s]); kept_length[s] = i; kept_last[s] = found
    :: else
    fi
}

/* --- any server ------------------------------------------------------------------------------------------------ */

/* A snapshot takes the place of entries that are committed. */
inline compact(s, i)
{
    if
    :: i <= commit[s] && i > base[s] -> base[s] = i
    :: else
    fi
}

/* A server that begins again knows of no leader, and of no commit but what its snapshot says. */
inline restart(s, new_term, new_vote, new_length, new_last)
{
    term[s] = new_term; vote[s] = new_vote; length[s] = new_length; last[s] = new_last;
    role[s] = FOLLOWER; commit[s] = base[s]
}
