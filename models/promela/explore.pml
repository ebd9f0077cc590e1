/* A driver that explores every state of raft.pml within a scope, by letting the servers take steps in any order.

       spin -DTERMS=2 -DPROPOSALS=2 -DTURNS -a explore.pml && gcc -O1 -DSAFETY -o pan pan.c && ./pan -m100000

   SERVERS, TERMS   The number of servers (default 3) and the number of terms (default 2).
   PROPOSALS        A leader stops proposing at this log length (default 1). The first entry of a term is always appended.
   TURNS            Only servers 0 and 1 start elections. Server 0 runs in odd terms and server 1 in even terms.
   FED              A bit mask of the servers that receive entries from leaders (default all).
   CRASH            Servers can lose power.
   SLOW_DISK        An fsync is a separate step. Without this switch, every write is durable immediately.
   SNAPSHOTS        Servers compact their logs, and leaders send snapshots.
   CHANGES          Leaders can change the set of voters. FOUNDERS is a bit mask of the initial voters (default all).
   VIEWS            Each state is printed in the format of `refjs.models.raft_plain`, which requires gcc -DPRINTF. The
                    format lists each server's term, vote, role, log length, last log term and commit index.

   This driver takes fewer steps than raft.pml allows. `hear_leader` is restricted to the way refjs replicates entries, so
   that the specification and the code can be compared. A disabled step leaves the state unchanged instead of blocking, so
   SPIN's deadlock check proves nothing about this model. */

#ifndef PROPOSALS
#define PROPOSALS 1
#endif
#ifndef FED
#define FED 255
#endif
#define ENTRIES (PROPOSALS + TERMS)

#include "raft.pml"

#ifdef TURNS
#define its_turn(s) ((s) == term[s] % 2)
#else
#define its_turn(s) true
#endif
#define may_follow(s, t) (leader[t] != NOBODY && leader[t] != s && has(FED, s))

byte s, c, t, i;                /* the choices for one step, reset to 0 between steps */
hidden INDEX shared;            /* the length of the prefix that a server's log shares with the leader's log */
hidden byte each, keepers;

inline any(x, least, most)
{
    x = least;
    do
    :: x < most -> x++
    :: break
    od;
    skip                        /* Promela does not allow a break to jump into a d_step */
}

inline sync(s)
{
    tell_vote(s);
    if
    :: leader[term[s]] != NOBODY ->
        compare(length[s], last[s], tip[term[s]], term[s]);
        shared = common;
        tell_stored(s, term[s], shared)
    :: else
    fi;
    kept_length[s] = length[s]; kept_last[s] = last[s]
}

/* A follower receives commit index i from the leader of term t. As in refjs, if the follower's log does not reach the
   start of a new leader's branch, the follower only enters the new term. Otherwise, the follower also appends the next
   entry. An entry never arrives with a lower commit index than the leader had when it created the entry. */
inline hear_leader()
{
    compare(length[s], last[s], tip[t], t);
    shared = common;
    if
    :: t > term[s] && shared < begin[t] -> enter(s, t)
    :: else ->
        if
        :: shared < tip[t] && i >= since[entry(t, shared + 1)] -> enter(s, t); shared++; take(s, t, shared)
        :: else
        fi;
        if
        :: t == term[s] -> role[s] = FOLLOWER; shared = min(i, shared); learn_commit(s, shared)
        :: else
        fi
    fi
}

/* A server receives a vote request, log entries or a snapshot from term t. */
inline hear()
{
    if
    :: any(c, 0, SERVERS - 1);
       if
       :: d_step { asked[of(t, c)] && s != c -> enter(s, t); cast_vote(s, t, c) }
       :: else
       fi
    :: may_follow(s, t) -> any(i, since[entry(t, begin[t] + 1)], told[t]); d_step { hear_leader() }
#ifdef SNAPSHOTS
    :: may_follow(s, t) -> any(i, 0, told[t]); d_step { enter(s, t); role[s] = FOLLOWER; install(s, t, i) }
#endif
    fi
}

/* A server learns of a later term when another server rejects one of its earlier requests. */
inline hear_refusal()
{
    do
    :: t < term[c] && !asked[of(t, s)] -> t++
    :: else -> break
    od;
    if
    :: t < term[c] -> enter(s, term[c])
    :: else
    fi
}

/* Check that every committed entry is in the logs of a majority of the servers, and is durable on their disks. */
inline check_durable()
{
    keepers = 0;
    for (each : 0 .. SERVERS - 1) {
        compare(length[each], last[each], safe_length, safe_last);
        shared = common;
        compare(kept_length[each], kept_last[each], safe_length, safe_last);
        keepers = keepers + (min(shared, common) == safe_length -> 1 : 0)
    }
    assert(2 * keepers > SERVERS)                                       /* R8 */
}

inline print_view()
{
    for (each : 0 .. SERVERS - 1) {
        printf("%d.%d.%d.%d.%d.%d ", term[each], vote[each], role[each], length[each], last[each], commit[each])
    }
    printf("\n")
}

active proctype group()
{
    do
    :: atomic {
        any(s, 0, SERVERS - 1);
        if
        :: d_step { term[s] < TERMS && may_campaign(s) && its_turn(s) -> campaign(s) }
        :: d_step { role[s] == CANDIDATE -> win(s) }
        :: d_step { may_propose(s) && length[s] < PROPOSALS -> append(s, voters_of(s)) }
        :: role[s] == LEADER && commit[s] < length[s] -> any(i, commit[s] + 1, length[s]); d_step { conclude(s, i) }
        :: any(t, term[s], TERMS); hear()
        :: term[s] > 0 && term[s] < TERMS -> any(c, 0, SERVERS - 1); d_step { hear_refusal() }
#ifdef CHANGES
        :: role[s] == LEADER && length[s] < PROPOSALS -> any(c, 0, (1 << SERVERS) - 1); d_step { change(s, c) }
#endif
#ifdef SLOW_DISK
        :: d_step { sync(s) }
#endif
#ifdef CRASH
        :: d_step { restart(s, kept_term[s], kept_vote[s], kept_length[s], kept_last[s]) }
#endif
#ifdef SNAPSHOTS
        :: any(i, base[s], commit[s]); d_step { compact(s, i) }
#endif
        fi;
        d_step {
#ifndef SLOW_DISK
            sync(s);
#endif
            s = 0; c = 0; t = 0; i = 0
        }
    }
#if defined(SLOW_DISK) && !defined(CHANGES)
    :: d_step { check_durable() }
#endif
#ifdef VIEWS
    :: d_step { print_view() }
#endif
    od
}
