"""Account subject mappings: how a message's destination is chosen, and which mappings are invalid."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.account.config import MappingConfig, MapTarget
from refjs.core.account.mapping import find_mapping_error, make_mappings
from refjs.core.types.rng import Rng

_HALVES = MappingConfig("a", (MapTarget("b", 50), MapTarget("c", 30)))
_CLUSTERS = MappingConfig("a", (MapTarget("b", 40, "X"), MapTarget("c", 100)))
_FIRST_WILD = (MappingConfig("a.*", (MapTarget("wild"),)), MappingConfig("a.b", (MapTarget("literal"),)))


def _drawn(config: MappingConfig, cluster: str = "") -> Counter[bytes]:
    mappings = make_mappings([config], cluster)
    assert mappings is not None
    rng = Rng(1)
    return Counter(mappings.map_subject(b"a", rng) for _ in range(10_000))


@pytest.mark.req("PRO-ACC-005")
def test_weights_split_messages_among_destinations() -> None:
    """Each destination gets its share of the messages, and the remaining messages keep their subject."""
    drawn = _drawn(_HALVES)

    assert {subject: round(count / 1_000) for subject, count in drawn.items()} == {b"b": 5, b"c": 3, b"a": 2}


@pytest.mark.req("PRO-ACC-005")
def test_cluster_destinations_replace_default_destinations() -> None:
    """In a cluster that has its own destinations, those without a cluster are ignored, and so are their weights."""
    assert set(_drawn(_CLUSTERS, "X")) == {b"a", b"b"}
    assert set(_drawn(_CLUSTERS, "Y")) == {b"c"}
    assert set(_drawn(_CLUSTERS)) == {b"c"}


@pytest.mark.req("PRO-ACC-010")
@pytest.mark.parametrize(("order", "expected"), [(_FIRST_WILD, b"wild"), (_FIRST_WILD[::-1], b"literal")])
def test_first_matching_mapping_applies(order: tuple[MappingConfig, ...], expected: bytes) -> None:
    """If several mappings match, the one configured first applies, whether it is literal or has wildcards."""
    mappings = make_mappings(order, "")
    assert mappings is not None

    assert mappings.map_subject(b"a.b", Rng(0)) == expected
    assert mappings.map_subject(b"x", Rng(0)) == b"x"


@pytest.mark.req("PRO-ACC-005")
@given(st.lists(st.integers(0, 25), max_size=4), st.integers(0, 1 << 64))
def test_message_is_mapped_to_a_destination_or_keeps_its_subject(weights: list[int], seed: int) -> None:
    """No message is lost: each goes to a destination with a non-zero weight or keeps its subject."""
    targets = tuple(MapTarget(f"t{index}", weight) for index, weight in enumerate(weights))
    config = MappingConfig("a", targets)
    mappings = make_mappings([config], "")
    assert mappings is not None

    assert find_mapping_error(config) == ""
    assert mappings.map_subject(b"a", Rng(seed)).decode() in {"a", *(t.subject for t in targets if t.weight)}


@pytest.mark.req("CFG-TOP-007")
@pytest.mark.parametrize(
    ("config", "expected"),
    [
        (MappingConfig("a..b", (MapTarget("c"),)), 'Subject "a..b" is not a valid subject'),
        (MappingConfig("a b", (MapTarget("c"),)), 'Subject "a b" is not a valid subject'),
        (MappingConfig("a", (MapTarget("b", 50), MapTarget("c", 60))), "total weight needs to be <= 100"),
        (MappingConfig("a", (MapTarget("b", 80, "X"), MapTarget("c", 80, "Y"))), ""),
        (MappingConfig("a", (MapTarget("b", 80, "X"), MapTarget("c", 80, "X"))), "total weight needs to be <= 100"),
        (MappingConfig("a", (MapTarget("b", 50), MapTarget("b", 40, "X"))), 'duplicate entry for "b"'),
        (MappingConfig("a.*", (MapTarget("b.*"),)), "invalid subject"),
        (
            MappingConfig("a.*", (MapTarget("b.$2"),)),
            "invalid mapping destination: wildcard index out of range in $2: [2]",
        ),
        (MappingConfig("a", (MapTarget(""),)), "invalid mapping destination: invalid transform"),
    ],
)
def test_invalid_mapping_is_rejected_with_nats_server_text(config: MappingConfig, expected: str) -> None:
    """An invalid mapping is rejected with nats-server's error text.

    An empty destination, which breaks nats-server, is rejected too.
    """
    assert find_mapping_error(config) == expected
