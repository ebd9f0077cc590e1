/* A consumer with explicit acknowledgements, on a stream that several servers keep.

   raft.pml shows that a group agrees on one log.  Deliveries, acknowledgements and expiries are entries of it, so what a
   server knows of the consumer is what the consumer was at some time; and only a leader that has applied all that is
   committed serves clients.

       spin -DMESSAGES=2 -DSENDS=3 -DSERVERS=3 -a consumer.pml && gcc -O1 -DSAFETY -o pan pan.c && ./pan

   With VIEWS each state is printed as `refjs.models.consumer_plain` names it: for each message what it is and how often
   it was sent, and the ack floor. */

#ifndef MESSAGES
#define MESSAGES 2      /* they are in the stream from the start */
#endif
#ifndef SENDS
#define SENDS    3      /* so many deliveries in all */
#endif
#ifndef SERVERS
#define SERVERS  3
#endif

#define NEW     0       /* not sent yet */
#define PENDING 1       /* sent, and not answered */
#define DUE     2       /* to be sent again: refused, or not answered in time */
#define SETTLED 3       /* acknowledged */

#define at(s, m) ((s) * MESSAGES + (m))

byte is[SERVERS * MESSAGES], times[SERVERS * MESSAGES];     /* what each server knows, by message */
byte sends, leader, newest;     /* deliveries; the server that serves; the one that has applied all that is committed */
bool acked[MESSAGES], confirmed[MESSAGES];                  /* what the client said, and what it was told */

byte s, m;                                                  /* what is chosen for a step; 0 between two steps */
hidden byte due, first, n, lap, behind, before[MESSAGES];

inline any(x, most)
{
    do
    :: x < most -> x++
    :: break
    od
}

/* What is due goes before what is new, and new messages go in the order of the stream. */
inline look()
{
    due = 0; first = MESSAGES; n = MESSAGES;
    do
    :: n > 0 -> n--; due = due + (is[at(leader, n)] == DUE -> 1 : 0); first = (is[at(leader, n)] == NEW -> n : first)
    :: else -> break
    od
}

inline send(m)
{
    look();
    if
    :: (due -> is[at(leader, m)] == DUE : m == first) ->
        assert(!confirmed[m]);                              /* C6: what was confirmed is not sent again */
        is[at(leader, m)] = PENDING; times[at(leader, m)]++; sends++; newest = leader
    :: else
    fi
}

inline expire(m)
{
    if
    :: is[at(leader, m)] == PENDING -> is[at(leader, m)] = DUE; newest = leader
    :: else
    fi
}

/* The faults are over and the client is silent: every ack wait ends, and the leader sends what it has, beyond SENDS. */
inline come_back()
{
    for (m : 0 .. MESSAGES - 1) { before[m] = times[at(leader, m)]; expire(m) }
    for (lap : 1 .. MESSAGES) {
        for (m : 0 .. MESSAGES - 1) { send(m) }
    }
    for (m : 0 .. MESSAGES - 1) {
        assert(acked[m] || times[at(leader, m)] > before[m])    /* C4: what is not acknowledged is sent (again) */
    }
    m = 0
}

inline print_view()
{
    first = MESSAGES;
    for (n : 0 .. MESSAGES - 1) {
        printf("%d.%d ", is[at(leader, n)], times[at(leader, n)]);
        first = (is[at(leader, n)] != SETTLED && first == MESSAGES -> n : first)
    }
    printf("%d.0 \n", first)
}

inline done()
{
    s = 0; m = 0
}

active proctype consumer()
{
    do
    :: atomic { sends < SENDS -> any(m, MESSAGES - 1); d_step { send(m); done() } }
    :: atomic { any(m, MESSAGES - 1); d_step { expire(m); done() } }            /* or the client refuses it */
    :: atomic { any(m, MESSAGES - 1); d_step {                                  /* the client acknowledges */
        if
        :: times[at(newest, m)] -> acked[m] = true
        :: else
        fi; done() } }
    :: atomic { any(m, MESSAGES - 1); d_step {                                  /* that arrives: late, again, or never */
        if
        :: acked[m] -> is[at(leader, m)] = SETTLED; newest = leader
        :: else
        fi; done() } }
    :: atomic { any(m, MESSAGES - 1); d_step {                                  /* and so does the confirmation */
        if
        :: is[at(leader, m)] == SETTLED -> confirmed[m] = true
        :: else
        fi; done() } }
    :: atomic { any(s, SERVERS - 1); d_step {                                   /* a server applies what is committed */
        n = 0;
        do
        :: n < MESSAGES -> is[at(s, n)] = is[at(newest, n)]; times[at(s, n)] = times[at(newest, n)]; n++
        :: else -> break
        od; done() } }
    :: atomic { any(s, SERVERS - 1); d_step {                                   /* another server leads */
        n = 0; behind = 0;
        do
        :: n < MESSAGES ->
            behind = behind || is[at(s, n)] != is[at(newest, n)] || times[at(s, n)] != times[at(newest, n)]; n++
        :: else -> break
        od;
        if
        :: !behind -> leader = s; newest = s
        :: else
        fi; done() } }
#ifdef VIEWS
    :: d_step { print_view() }
#endif
    :: atomic { d_step { come_back() }; break }                                 /* from every state; nothing follows */
    od
}
