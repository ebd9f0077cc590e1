"""Watches a program's traffic on a test cluster, records it, and injects the faults of a plan."""

from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final, final

from refjs.control.actions import CRASHES, FRAME_KINDS, ON_LEADER, Action
from refjs.control.conversation import Conversation
from refjs.control.link import INJECTED
from refjs.control.member import Member
from refjs.control.rules import Rule
from refjs.control.sandbox import Sandbox, leader_of
from refjs.control.traffic import Traffic as Seen
from refjs.core.engine.events import DeadlineReached
from refjs.core.jetstream.consumers import acks
from refjs.core.types.message import Message
from refjs.core.types.units import MILLISECOND, Nanos, Subject
from refjs.core.wire import headers
from refjs.explain_rules.phrases import printable
from refjs.sim_app.exec.idle import LONG_SILENCE, QUIET, Activity
from refjs.sim_app.exec.plan import Moment, ProgramPlan
from refjs.sim_app.observation.traffic import EVENTS_MAX, Journal, Traffic

_NEED_SUITABLE_MESSAGE: Final = (Action.REFUSE, Action.LOSE_REPLY, Action.COPY_FIRST)
_REDELIVERY_DELAY: Final = 200 * MILLISECOND
_PONG_POLL: Final = 3 * MILLISECOND


@final
class Injector:
    """The ``Watcher`` of one run. ``kill_program`` ends the program at once."""

    def __init__(self, sandbox: Sandbox, plan: ProgramPlan, kill_program: Callable[[], None]) -> None:
        began = sandbox.clock.now()
        self.journal = Journal(lambda: sandbox.clock.now() - began, lambda _stream: None)
        self.moments: list[Moment] = []
        self.hits: dict[Rule, tuple[Nanos, str]] = {}
        """The time and the description of each fault that has happened."""
        self._sandbox = sandbox
        self._kill_program = kill_program
        self._waiting = list(plan.faults)
        self._calm_since: Nanos = 0
        self._last_message_at = began
        self._last_moment: Conversation | None = None
        """The connection of the last moment."""
        self._counts = Counter[str]()
        self._traffic: dict[Conversation, Traffic] = {}
        self._activity = defaultdict[Conversation, Activity](Activity)
        self._unanswered: dict[tuple[str, str, int], Subject] = {}
        """The ack subject of each delivery that the program has not answered."""

    def compare_readers_with_servers(self) -> None:
        """Measure how long the program's consumers and watchers have been behind since the last fault."""
        now, sandbox = self.journal.clock(), self._sandbox
        self._calm_since = max(self._calm_since, now if sandbox.outages else 0)
        if self.journal.readers.is_look_due(now):
            brokers = [each.broker for each in sandbox.members if each.is_up]
            self.journal.readers.compare_with_servers(now, brokers, self._calm_since)

    def _get_or_create_traffic_log(self, conversation: Conversation) -> Traffic:
        if conversation not in self._traffic:
            self._traffic[conversation] = Traffic(self.journal, "app", conversation.member.name)
        traffic, connection = self._traffic[conversation], conversation.connection
        if connection is not None and connection.options.name:
            traffic.who = printable(connection.options.name)
        return traffic

    def record_sent(self, conversation: Conversation, data: bytes) -> None:
        """Record the deliveries and responses that reach the program."""
        self._get_or_create_traffic_log(conversation).record_received_data(data)

    def record_close_by_fault(self, conversation: Conversation) -> None:
        """Record that a fault has closed a connection."""
        self._get_or_create_traffic_log(conversation).record_connection_lost()

    def choose_fault_rule(self, conversation: Conversation, seen: Seen, message: Message) -> Rule | None:
        """Count a message, and start the first fault that is due and that suits the message."""
        if seen.kind not in ("delivery", "reply"):
            self._get_or_create_traffic_log(conversation).record_message(message)
        self._activity[conversation].record_message(self._sandbox.now, seen, message)
        self._end_silence()
        possible = _list_possible_faults(seen, message)
        if not possible:
            return None
        if seen.kind == "delivery":
            self._unanswered[seen.stream, seen.consumer, seen.seq] = message.reply
        elif seen.kind == "ack":
            self._unanswered.pop((seen.stream, seen.consumer, seen.seq), None)
        self._counts[seen.kind] += 1
        nth = self._counts[seen.kind]
        if len(self.moments) < EVENTS_MAX:
            self.moments.append(Moment(seen.kind, nth, seen.stream, possible))
            self._last_moment = conversation
        for rule in self._waiting:
            if rule.on == seen.kind and rule.nth <= nth and self._can_start_fault(rule.action, seen, possible):
                self._waiting.remove(rule)
                where = f"{FRAME_KINDS[seen.kind]} {nth}"
                if rule.action is Action.RECONNECT:
                    self._close_when_idle(rule, conversation, where, self._counts.total())
                    return None
                self._record_hit(rule, f"at {where}")
                return self._start_fault(rule, seen, message)
        return None

    def _end_silence(self) -> None:
        """Mark the last moment if a long silence has followed it, and its connection has stayed open."""
        now, conversation = self._sandbox.now, self._last_moment
        if now - self._last_message_at >= LONG_SILENCE and conversation is not None and not conversation.is_closed:
            self.moments[-1] = self.moments[-1]._replace(precedes_silence=True)
        self._last_message_at = now

    def _record_hit(self, fault: Rule, when: str) -> None:
        self._calm_since = self.journal.clock()
        self.hits[fault] = self._calm_since, f"FAULT {when}: {fault.describe_effect()}"

    def _close_when_idle(
        self, fault: Rule, conversation: Conversation, where: str, count: int, *, asked: bool = False
    ) -> None:
        """Close a connection in the silence after the program's ``count``-th moment, or else never.

        The connection must first answer a PING, because a program without CPU time is silent too.
        """
        sandbox, again = self._sandbox, partial(self._close_when_idle, fault, conversation, where, count)
        if conversation.is_closed or self._counts.total() > count:
            return
        if (
            sandbox.outages
            or sandbox.now - self._last_message_at < QUIET
            or self._get_or_create_traffic_log(conversation).has_unanswered_request
            or not self._activity[conversation].can_reconnect(sandbox.now, conversation)
        ):
            sandbox.schedule_after_delay(QUIET // 4, again)
        elif not asked or conversation.pings:
            if not asked:
                conversation.ping()
            sandbox.schedule_after_delay(_PONG_POLL, partial(again, asked=True))
        else:
            self._record_hit(fault, f"after {where}")
            conversation.close(INJECTED)

    def _find_leader(self, stream: str) -> tuple[Member | None, int]:
        """Return a stream's leader and its number of replicas."""
        group, members = self._sandbox.raft_groups_by_stream().get(stream, ("", []))
        return leader_of(members, group), len(members)

    def _can_start_fault(self, action: Action, seen: Seen, possible: tuple[Action, ...]) -> bool:
        if action in (*ON_LEADER, Action.PAUSE) and self._sandbox.outages:
            return False  # Only one server fails at a time, so a stream with three replicas loses nothing.
        if action in ON_LEADER:
            leader, replicas = self._find_leader(seen.stream)
            return leader is not None and (replicas > 1 or action is not Action.HAND_OVER)
        return action in possible or action not in _NEED_SUITABLE_MESSAGE

    def _start_fault(self, rule: Rule, seen: Seen, message: Message) -> Rule | None:
        """Do the part of a fault that concerns the whole program, and return the rule for the connection."""
        if rule.action is Action.KILL_PROGRAM:
            self._kill_program()
            return None
        if rule.action in (Action.DROP, Action.DISCONNECT) and seen.kind in ("ack", "delivery"):
            self._redeliver_abandoned_messages([message.subject if seen.kind == "ack" else message.reply])
        if rule.action in CRASHES and self._find_leader(seen.stream)[0] is self._sandbox.members[0]:
            return replace(rule, duration=0)  # NATS_URL names the first server, which must never refuse a connection.
        return rule

    def redeliver_after_program_kill(self) -> None:
        """Redeliver the messages that a killed program had received."""
        self._redeliver_abandoned_messages(list(self._unanswered.values()))
        self._unanswered.clear()

    def _redeliver_abandoned_messages(self, subjects: list[Subject]) -> None:
        """Redeliver messages on which no handler works any more, so that a run need not sit out their ack wait."""

        def send_naks() -> None:
            member = next(each for each in self._sandbox.members if each.is_running)
            for subject in subjects:
                member.broker.engine.router.post(member.broker.accounts.by_name["$G"], subject, b"", 0, acks.NAK)
            member.turn(DeadlineReached())

        self._sandbox.schedule_after_delay(_REDELIVERY_DELAY, send_naks)


def _list_possible_faults(seen: Seen, message: Message) -> tuple[Action, ...]:
    """Return the faults for a message, some of them twice to raise their weight. Core NATS messages get none."""
    of_leader = Action.HAND_OVER, Action.CRASH_AFTER_WRITE, Action.PAUSE_LEADER
    of_request = Action.LOSE_REPLY, Action.LOSE_REPLY, Action.DROP, Action.REFUSE
    if seen.kind == "delivery" and seen.consumer:
        return Action.DISCONNECT, Action.HAND_OVER, Action.PAUSE_LEADER
    if seen.kind == "ack" and not message.payload().startswith(acks.PROGRESS):
        return Action.DROP, Action.DROP, Action.DISCONNECT, *of_leader
    if seen.kind == "api" or (seen.kind == "publish" and seen.stream):
        faults = [Action.DISCONNECT, *of_leader]
        if message.reply:
            faults += of_request
        block = message.headers()
        if headers.has_header(block, b"Nats-Msg-Id") and not any(x in block for x in (b"-Expected-L", b"-Batch-")):
            faults.append(Action.COPY_FIRST)
        return tuple(faults)
    return ()
