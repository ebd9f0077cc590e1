/* Every state of raft.pml within a scope: the servers take the steps below in any order.

       spin -DTERMS=2 -DPROPOSALS=2 -DTURNS -a explore.pml && gcc -O1 -DSAFETY -o pan pan.c && ./pan -m100000

   SERVERS, TERMS   so many servers (3), and terms (2)
   PROPOSALS        leaders propose nothing where their log is so long (1); the entry that begins a term comes on top
   TURNS            only servers 0 and 1 campaign, by turns: 0 in the first term, 1 in the second, ...
   FED              the only servers that hear from leaders (all; a bit for each server)
   CRASH            the power of a server may fail
   SLOW_DISK        a sync is a step of its own; else the disk is written at once
   SNAPSHOTS        servers compact their logs, and leaders send snapshots
   CHANGES          leaders change the voters, who are FOUNDERS at first (all)
   VIEWS            each state is printed (gcc -DPRINTF) as the explorer of the shipped code names it, for each server:
                    term, vote, role, length of the log, its last term, commit index

   These steps are fewer than raft.pml allows: `hear_leader` is fitted to how refjs sends entries, so that the two can be
   compared.  A step that is not possible changes nothing and never blocks, so that SPIN finds no deadlock says nothing. */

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

byte s, c, t, i;                /* what is chosen for a step; 0 between two steps */
hidden INDEX shared;            /* so far a server's log is that of a leader */
hidden byte each, keepers;

inline any(x, least, most)
{
    x = least;
    do
    :: x < most -> x++
    :: break
    od;
    skip                        /* a break may not lead into a d_step */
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

/* The leader of term t says that i is committed.  As in refjs, a follower that does not reach the branch of a new leader
   says so first; else it takes the next entry at once, which comes with no older commit index than it was made with. */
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

/* A server hears something of term t: a request for its vote, entries, or a snapshot. */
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

/* What it asked for in some term is refused by a server that is in a later one. */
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

/* All that was ever committed is in the logs of a majority, and on their disks. */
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
