/* A specification of Raft as refjs uses it, covering votes, logs, snapshots, membership changes and power failures.

   The specification was written from docs/spec and Ongaro's thesis, not from the refjs code. explore.pml visits every state
   of the specification in a small scope. replay.pml checks that the specification allows the history of a simulated group.
   This file is meant to be read from top to bottom.

   Each log is modelled as a path in a tree. Only the leader of a term creates entries in that term, and it appends them to
   the log that it had when it was elected. Each term t is therefore a branch that leaves the branch `parent[t]` after index
   `begin[t]` and ends at index `tip[t]`. The length and last term of a log then determine its entire contents.

   The tree representation guarantees log matching (R3) by construction, so no assertion checks that property. The
   representation is valid only if each term has at most one leader (R1), which an assertion does check.

   A message that was sent once may be received at any time, any number of times, or never. Messages are therefore modelled
   as permanent facts instead of channels. The facts record vote requests, votes, each leader's log and commit index, and
   how much of the leader's log each follower has stored. */

#ifndef SERVERS
#define SERVERS 3                       /* the number of servers, whose IDs start at 0 */
#endif
#ifndef TERMS
#define TERMS   2                       /* the highest term; term 0 precedes the first election */
#endif
#ifndef ENTRIES
#define ENTRIES 4                       /* the maximum log length */
#endif
#ifndef INDEX
#define INDEX   byte                    /* the integer type of a log index */
#endif
#ifndef FOUNDERS
#define FOUNDERS ((1 << SERVERS) - 1)   /* the initial voters, as a mask with one bit per server */
#endif

#define FOLLOWER  0
#define CANDIDATE 1
#define LEADER    2
#define NOBODY    255

#define of(t, s)      ((t) * SERVERS + (s))
#define entry(t, i)   ((t) * (ENTRIES + 1) + (i))
#define min(a, b)     ((a) < (b) -> (a) : (b))
#define has(set, s)   (((set) >> (s)) & 1)

/* The state of each server. The kept_ variables hold the state that must be durable because a sent message relies on it. */
byte term[SERVERS], vote[SERVERS] = NOBODY, role[SERVERS], last[SERVERS];
INDEX length[SERVERS], commit[SERVERS];
INDEX base[SERVERS];                    /* the last index that was compacted into the server's snapshot */
byte kept_term[SERVERS], kept_vote[SERVERS] = NOBODY, kept_last[SERVERS];
INDEX kept_length[SERVERS];

/* The messages sent by candidates and voters in each term. */
bool asked[(TERMS + 1) * SERVERS];
byte asked_last[(TERMS + 1) * SERVERS], votes[(TERMS + 1) * SERVERS];
INDEX asked_length[(TERMS + 1) * SERVERS];
/* The messages sent by the leader of each term. */
byte leader[TERMS + 1] = NOBODY, parent[TERMS + 1];
INDEX begin[TERMS + 1], tip[TERMS + 1], told[TERMS + 1];
INDEX since[(TERMS + 1) * (ENTRIES + 1)];               /* the leader's commit index when it created each entry */
byte voters[(TERMS + 1) * (ENTRIES + 1)] = FOUNDERS;    /* the set of voters in effect at each entry */
/* The acknowledgements sent by followers in each term. */
INDEX stored[(TERMS + 1) * SERVERS];

/* The index and term of the last entry ever committed. Only the assertions depend on these variables. */
INDEX safe_length;
byte safe_last;

/* Scratch variables for the results of the queries below. These variables are not part of the model's state. */
hidden INDEX common, one, two;
hidden byte found, other, members, count, size, k, its_term;

/* --- queries --------------------------------------------------------------------------------------------------- */

/* Set `common` to the length of the common prefix of two logs, given the length and last term of each log. */
inline compare(length_one, last_one, length_two, last_two)
{
    one = length_one; found = last_one; two = length_two; other = last_two;
    do
    :: found > other -> one = min(one, begin[found]); found = parent[found]
    :: found < other -> two = min(two, begin[other]); other = parent[other]
    :: else -> common = min(one, two); break
    od
}

/* Set `found` to the term of entry i in a log whose last term is t. */
inline find(i, t)
{
    found = t;
    do
    :: found > 0 && begin[found] >= i -> found = parent[found]
    :: else -> break
    od
}

/* Count the members of `group` that are in `some`. Afterwards, MAJORITY is true if they are more than half of `group`. */
inline weigh(some, group)
{
    count = 0; size = 0; k = 0;
    do
    :: k < SERVERS -> size = size + has(group, k); count = count + has(some & group, k); k++
    :: else -> break
    od
}
#define MAJORITY (2 * count > size)

#define voters_of(s) voters[entry(last[s], length[s])]  /* a membership change takes effect once it is appended */

/* --- terms and votes ------------------------------------------------------------------------------------------- */

/* A server that learns of a later term becomes a follower in that term and clears its vote. */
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

/* A server votes at most once per term, and only for a candidate whose log is at least as up to date as its own. */
#define may_vote(s, t, c) (asked[of(t, c)] && term[s] == t && (vote[s] == NOBODY || vote[s] == c) && \
    (asked_last[of(t, c)] > last[s] || (asked_last[of(t, c)] == last[s] && asked_length[of(t, c)] >= length[s])))

inline cast_vote(s, t, c)
{
    if
    :: may_vote(s, t, c) -> vote[s] = c
    :: else
    fi
}

/* A server sends its vote only after the vote is durable. A candidate announces its own vote by requesting votes. */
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

/* A candidate wins with a majority of the voters named in its own log, and it then appends the first entry of its term. */
inline win(s)
{
    weigh(votes[of(term[s], s)], voters_of(s));
    if
    :: role[s] == CANDIDATE && MAJORITY ->
        assert(leader[term[s]] == NOBODY);                              /* R1: at most one leader per term */
        compare(length[s], last[s], safe_length, safe_last);
        assert(common == safe_length || safe_last > term[s]);           /* R4: the leader has all committed entries */
        role[s] = LEADER; leader[term[s]] = s;
        begin[term[s]] = length[s]; parent[term[s]] = last[s]; told[term[s]] = commit[s];
        append(s, voters_of(s))
    :: else
    fi
}

/* A leader accepts proposals only after it has committed an entry in its own term. At that point, the leader's commit
   index covers every entry that was committed in earlier terms. */
#define may_propose(s) (role[s] == LEADER && commit[s] > begin[term[s]])

/* A membership change adds or removes one voter, and it can start only after the previous change is committed. */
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

/* Advance a server's commit index to i, and check that the entries agree with all entries committed by any server. */
inline note_commit(s, i)
{
    find(i, last[s]);
    its_term = found;
    compare(i, its_term, safe_length, safe_last);
    assert(common == min(i, safe_length));                              /* R5: all servers commit the same entries */
    if
    :: i > safe_length -> safe_length = i; safe_last = its_term
    :: else
    fi;
    commit[s] = i
}

/* A leader commits an entry of its own term once a majority has stored the entry. If the commit completes the leader's
   own removal from the group, the leader steps down. */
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

/* A follower adopts the leader's log up to index i and discards any conflicting entries. This rule applies to both
   appended entries and snapshots. */
inline take(s, t, i)
{
    compare(length[s], last[s], tip[t], t);
    if
    :: common < i ->
        assert(common >= commit[s]);                                    /* R7: no committed entry is discarded */
        find(i, t);
        length[s] = i; last[s] = found;
        compare(kept_length[s], kept_last[s], length[s], last[s]);
        find(common, kept_last[s]);
        kept_length[s] = common; kept_last[s] = found                   /* acknowledged entries may be discarded too */
    :: else
    fi
}

/* A follower advances its commit index to i. The follower's log must match the leader's log up to that index. */
inline learn_commit(s, i)
{
    if
    :: i > commit[s] -> note_commit(s, i)
    :: else
    fi
}

/* A follower installs a snapshot of the committed entries up to index i. If the follower's log matches the snapshot, the
   entries after index i are kept. */
inline install(s, t, i)
{
    if
    :: i <= told[t] && i > commit[s] -> take(s, t, i); note_commit(s, i); base[s] = i
    :: else
    fi
}

/* A follower acknowledges entries only after they are durable. To reduce the state space, only acknowledgements of entries
   from the leader's own term are recorded. `conclude` has an equivalent guard, and either guard alone prevents the bug in
   Figure 8 of the Raft paper. */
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

/* A server replaces its committed entries up to index i with a snapshot. */
inline compact(s, i)
{
    if
    :: i <= commit[s] && i > base[s] -> base[s] = i
    :: else
    fi
}

/* A server restarts as a follower, and its commit index falls back to the index of its snapshot. */
inline restart(s, new_term, new_vote, new_length, new_last)
{
    term[s] = new_term; vote[s] = new_vote; length[s] = new_length; last[s] = new_last;
    role[s] = FOLLOWER; commit[s] = base[s]
}
