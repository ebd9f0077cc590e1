"""The scenario ``leaf_clusters`` passes, and its checker detects each way in which leaf clusters can go wrong."""

from collections.abc import Callable
from typing import Final

import pytest

from refjs.core.account.subscription import Subscription
from refjs.core.broker.leafnodes import leafnode_link
from refjs.core.broker.leafnodes.leafnode_link import LeafLink
from refjs.core.cluster.routes import codec
from refjs.core.cluster.routes.interest import ClusterInterest
from refjs.core.engine.router import RouteTo
from sim.checkers.verdict import Kind
from sim.deployments.leafnodes.deliveries import DeliveryChecker, Subscriber
from sim.plans.plan import Plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run

pytestmark = pytest.mark.req("LEAF-CLU-001", "LEAF-CLU-002")

SCENARIO: Final = SCENARIOS["leaf_clusters"]
WITHOUT_FAULTS: Final = Plan(1, 16_000)


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 101))])
def test_no_message_is_duplicated_or_loops(seed: int) -> None:
    """Under faults no message arrives twice. Afterwards every message arrives, and no interest is left over."""
    result = run(SCENARIO, seed).result
    assert result.kind is Kind.OK, result
    assert result.verdicts[-1].examined > 100


def _route_messages_of_the_hub(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(leafnode_link, "LeafOrigin", lambda *_, **__: None)


def _forget_the_origin_of_messages(patch: pytest.MonkeyPatch) -> None:
    def encode(message: RouteTo, last_target: codec.LastTarget) -> bytes:
        return codec.encode(RouteTo(message.peer, message.account, message.message, message.queues), last_target)

    patch.setattr(codec, "_encode_with_origin", encode)


def _keep_the_interest_of_peers(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(ClusterInterest, "_remove", lambda *_: None)


def _hide_the_interest_of_peers(patch: pytest.MonkeyPatch) -> None:
    def is_advertised(link: LeafLink, subscription: Subscription) -> bool:
        return not subscription.peer and correct(link, subscription)

    correct = LeafLink._is_advertised
    patch.setattr(LeafLink, "_is_advertised", is_advertised)


def _echo_interest(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(LeafLink, "_relays", lambda *_: True)


@pytest.mark.long
@pytest.mark.parametrize(
    ("inject", "finding"),
    [
        (_route_messages_of_the_hub, "twice"),
        (_forget_the_origin_of_messages, "twice"),
        (_keep_the_interest_of_peers, "still had interest"),
        (_hide_the_interest_of_peers, "had not received"),
        (_echo_interest, "reported a loop"),
    ],
)
def test_the_checker_detects_injected_bugs(
    inject: Callable[[pytest.MonkeyPatch], None], finding: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each injected bug is reported within a few seeds."""
    inject(monkeypatch)
    results = (run(SCENARIO, seed, WITHOUT_FAULTS).result for seed in range(1, 9))
    assert any(finding in text for result in results for verdict in result.verdicts for text in verdict.findings)


@pytest.mark.parametrize(
    ("cluster", "queue", "second_connection", "is_allowed"),
    [("leaf", "", 2, True), ("leaf", "", 1, False), ("leaf", "q", 2, False), ("hub", "", 2, False)],
)
def test_only_a_new_hub_connection_excuses_a_duplicate(
    cluster: str, queue: str, second_connection: int, *, is_allowed: bool
) -> None:
    """The exception covers neither queue groups nor messages from the subscriber's own cluster."""
    checker, subscriber = DeliveryChecker(lambda: 0), Subscriber("n4", cluster, 0, "a", queue)
    message = checker.register_publish("n1", "hub", "a")
    checker.check_delivery(message.number, subscriber, 1)
    checker.check_delivery(message.number, subscriber, second_connection)
    assert (not checker.violations) == is_allowed
