"""Ack floors that lie between the same two messages matching a consumer's filter are equivalent."""

from refjs.conform.language.matching import Json
from refjs.conform.traces.ack_floors import round_down_ack_floors
from refjs.conform.traces.compare import Observations


def heard(floor: int, **more: Json) -> Observations:
    """Return observations in which messages 2 and 5 were delivered and the reported ack floor is ``floor``."""
    info: dict[str, Json] = {"stream_name": "S", "name": "C", "ack_floor": {"consumer_seq": 1, "stream_seq": floor}}
    deliveries: list[Json] = [{"reply": f"$JS.ACK.S.C.1.{seq}.{at}.@7.0"} for at, seq in enumerate((2, 5), 1)]
    return {"pull": deliveries, "info": [{"json": {"config": {"filter_subject": "a"}, **info, **more}}]}


def test_ack_floors_between_two_filtered_deliveries_are_equal() -> None:
    """Two ack floors or start sequences are equal only if the consumer received no message between them."""
    assert round_down_ack_floors(heard(2, reset_seq=3)) == round_down_ack_floors(heard(4, reset_seq=5))
    assert round_down_ack_floors(heard(4)) != round_down_ack_floors(heard(5))
    assert round_down_ack_floors(heard(2, reset_seq=5)) != round_down_ack_floors(heard(2, reset_seq=6))


def test_unfiltered_consumer_ack_floors_are_compared_exactly() -> None:
    """The ack floor of a consumer without a filter must match exactly."""
    assert round_down_ack_floors(heard(2, config={})) != round_down_ack_floors(heard(4, config={}))


def test_ack_floors_between_deliveries_are_equal_after_a_reset() -> None:
    """After a reset, a consumer may have skipped deleted messages, whether or not it has a filter."""
    assert round_down_ack_floors(heard(2, config={}, reset_seq=3)) == round_down_ack_floors(
        heard(4, config={}, reset_seq=5)
    )
