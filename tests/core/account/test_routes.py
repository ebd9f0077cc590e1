"""An account's routes match its subscriptions, whatever has been cached."""

import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.subject.grammar import matches
from tests.core.subject.subjects import patterns, wild_literals

queues = st.sampled_from([b"", b"", b"q", b"r"])


class RouteInterestMachine(RuleBasedStateMachine):
    """After any subscribes and unsubscribes, each route has exactly the subscriptions whose pattern matches."""

    def __init__(self) -> None:
        super().__init__()
        self.account = Account("A")
        self.subscriptions: list[Subscription] = []
        self.asked: dict[bytes, None] = {}

    @rule(pattern=patterns, queue=queues)
    def subscribe(self, pattern: bytes, queue: bytes) -> None:
        """Begin a subscription."""
        subscription = Subscription(pattern, queue, sink=lambda *_: True)
        self.subscriptions.append(subscription)
        self.account.subscribe(subscription)

    @rule(choice=st.integers(0, 50))
    def unsubscribe(self, choice: int) -> None:
        """End a subscription."""
        if self.subscriptions:
            self.account.unsubscribe(self.subscriptions.pop(choice % len(self.subscriptions)))

    @rule(literal=wild_literals)
    def ask(self, literal: bytes) -> None:
        """Add a subject to those that are looked up after every step."""
        self.asked[literal] = None

    @invariant()
    def routes_agree(self) -> None:
        """Every route has exactly the matching subscriptions, and each queue group is complete."""
        for literal in self.asked:
            expected = [each for each in self.subscriptions if matches(each.subject, literal)]
            route = self.account.route(literal)
            assert {id(each) for each in route.plain} == {id(each) for each in expected if not each.queue}
            groups = {group[0].queue: {id(each) for each in group} for group in route.groups}
            assert groups == {
                queue: {id(each) for each in expected if each.queue == queue}
                for queue in {each.queue for each in expected if each.queue}
            }


TestRoutes = pytest.mark.req("PRO-SUB-001", "PRO-DLV-001")(RouteInterestMachine.TestCase)
