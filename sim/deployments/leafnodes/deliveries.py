"""The checker for core NATS deliveries between a hub and its leaf nodes (LEAF-CLU-001, LEAF-CLU-002).

Core NATS may lose a message during a fault, but it must not duplicate one. There is one exception, which nats-server
shares. If a leaf server moves to another hub server while a message is delayed on a route of the hub, the message can
arrive over both the old and the new connection.
"""

from collections.abc import Callable, Iterable
from typing import NamedTuple, final

from refjs.core.types.units import Nanos
from sim.checkers.evidence import Evidence
from sim.checkers.verdict import Finding, Verdict, format_violation, verdict_from_findings
from sim.histories.scenario_checks import CrossingsChecked


class Subscriber(NamedTuple):
    """One subscription of the client at ``server``. ``queue`` is empty for a plain subscription."""

    server: str
    cluster: str
    sid: int
    subject: str
    queue: str

    def subscription_or_queue_name(self) -> str:
        """Return the name of the subscription or queue group that must get each message once."""
        return f"queue group {self.queue}" if self.queue else f"subscription {self.sid} at {self.server}"


class Published(NamedTuple):
    """A message, identified by its ``number``."""

    number: int
    server: str
    cluster: str
    subject: str

    def __str__(self) -> str:
        return f"message {self.number} on {self.subject} from {self.server}"


@final
class DeliveryChecker:
    """Collects the violations among the reported deliveries."""

    def __init__(self, now: Callable[[], Nanos]) -> None:
        self.violations: list[Finding] = []
        self._now = now
        self.crossings = 0
        """The number of deliveries to another cluster than the publisher's."""
        self._published: list[Published] = []
        self._delivered: dict[tuple[int, str], int] = {}

    def register_publish(self, server: str, cluster: str, subject: str) -> Published:
        """Register and return a new message."""
        self._published.append(Published(len(self._published), server, cluster, subject))
        return self._published[-1]

    def check_delivery(self, number: int, subscriber: Subscriber, hub_connection: int) -> None:
        """Check a delivery. ``hub_connection`` counts the connections from the subscriber's server to a hub."""
        message, key = self._published[number], (number, subscriber.subscription_or_queue_name())
        crosses = message.cluster != subscriber.cluster
        self.crossings += crosses
        earlier = self._delivered.get(key)
        if earlier is not None and (earlier == hub_connection or subscriber.queue or not crosses):
            actual = f"{subscriber.subscription_or_queue_name()} received it twice"
            self.violations.append(
                format_violation(self._now(), message, expected="at most one delivery", actual=actual)
            )
        self._delivered[key] = hub_connection

    def require_delivery(self, messages: Iterable[Published], subscribers: list[Subscriber]) -> None:
        """Require that ``messages``, which were published without faults, have reached all of their subscribers."""
        for message in messages:
            for receiver in dict.fromkeys(
                each.subscription_or_queue_name() for each in subscribers if each.subject == message.subject
            ):
                if (message.number, receiver) not in self._delivered:
                    expected, actual = "a delivery because the faults had ended", f"{receiver} had not received it"
                    self.violations.append(format_violation(self._now(), message, expected=expected, actual=actual))


def leaf_deliveries(evidence: Evidence) -> Verdict:
    """Return the verdict on the deliveries that were checked during a run."""
    records = evidence.of(CrossingsChecked)
    findings = [Finding(finding) for record in records for finding in record.violations]
    title = "messages cross leaf node connections once, and interest does not loop"
    return verdict_from_findings(
        "leaf_deliveries", title, findings, examined=sum(record.deliveries for record in records)
    )
