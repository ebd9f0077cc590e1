/* A consumer with explicit acks on a replicated stream.

   This specification assumes that the servers agree on one log, which raft.pml checks. Deliveries, acks and ack timeouts
   are entries in that log, so each server holds either the current consumer state or an earlier one. A leader serves
   clients only after it has applied every committed entry.

       spin -DMESSAGES=2 -DSENDS=3 -DSERVERS=3 -a consumer.pml && gcc -O1 -DSAFETY -o pan pan.c && ./pan

   If VIEWS is defined, each state is printed in the format of `refjs.models.consumer_plain`. That format lists the status
   and delivery count of each message, followed by the ack floor. */

#ifndef MESSAGES
#define MESSAGES 2      /* the number of messages, all stored from the start */
#endif
#ifndef SENDS
#define SENDS    3      /* the maximum total number of deliveries */
#endif
#ifndef SERVERS
#define SERVERS  3
#endif

#define NEW     0       /* not yet delivered */
#define PENDING 1       /* delivered and awaiting an ack */
#define DUE     2       /* due for redelivery after a nak or an ack timeout */
#define SETTLED 3       /* acknowledged */

#define at(s, m) ((s) * MESSAGES + (m))

byte is[SERVERS * MESSAGES], times[SERVERS * MESSAGES];     /* each server's status and delivery count per message */
byte sends, leader, newest;     /* the delivery total, the leader, and a server that is fully up to date */
bool acked[MESSAGES], confirmed[MESSAGES];                  /* the acks that the client sent, and those confirmed to it */

byte s, m;                                                  /* the choices for one step, reset to 0 between steps */
hidden byte due, first, n, lap, behind, before[MESSAGES];

inline any(x, most)
{
    do
    :: x < most -> x++
    :: break
    od
}

/* Find the next message to deliver. Redeliveries come first, and new messages follow in stream order. */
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
        assert(!confirmed[m]);                              /* C6: a confirmed ack prevents redelivery */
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

/* Simulate recovery after the faults stop and the client goes silent. Every ack wait expires, and the leader delivers
   all outstanding messages without regard to the SENDS limit. */
inline come_back()
{
    for (m : 0 .. MESSAGES - 1) { before[m] = times[at(leader, m)]; expire(m) }
    for (lap : 1 .. MESSAGES) {
        for (m : 0 .. MESSAGES - 1) { send(m) }
    }
    for (m : 0 .. MESSAGES - 1) {
        assert(acked[m] || times[at(leader, m)] > before[m])    /* C4: every unacknowledged message is delivered */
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
    :: atomic { any(m, MESSAGES - 1); d_step { expire(m); done() } }            /* an ack timeout or a nak */
    :: atomic { any(m, MESSAGES - 1); d_step {                                  /* the client sends an ack */
        if
        :: times[at(newest, m)] -> acked[m] = true
        :: else
        fi; done() } }
    :: atomic { any(m, MESSAGES - 1); d_step {                                  /* an ack arrives, possibly late or twice */
        if
        :: acked[m] -> is[at(leader, m)] = SETTLED; newest = leader
        :: else
        fi; done() } }
    :: atomic { any(m, MESSAGES - 1); d_step {                                  /* the client receives a confirmation */
        if
        :: is[at(leader, m)] == SETTLED -> confirmed[m] = true
        :: else
        fi; done() } }
    :: atomic { any(s, SERVERS - 1); d_step {                                   /* a server applies the committed entries */
        n = 0;
        do
        :: n < MESSAGES -> is[at(s, n)] = is[at(newest, n)]; times[at(s, n)] = times[at(newest, n)]; n++
        :: else -> break
        od; done() } }
    :: atomic { any(s, SERVERS - 1); d_step {                                   /* another server becomes leader */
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
    :: atomic { d_step { come_back() }; break }                                 /* check recovery, and then stop */
    od
}
