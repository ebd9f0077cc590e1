"""The common fields at the start of every system event and advisory (EVT-GEN-001)."""

from typing import Final

from refjs.core.types.json_members import Members
from refjs.core.types.rng import Rng
from refjs.core.types.units import Nanos

_ID_SIZE: Final = 22


def begin_event_json(kind: str, rng: Rng, now: Nanos) -> Members:
    """Start a JSON event of type ``kind`` with a new ID and the timestamp ``now``. The caller adds other fields."""
    return begin_event_json_with_id(kind, new_event_id(rng), now)


def new_event_id(rng: Rng) -> str:
    """Generate a unique event ID."""
    return rng.token(_ID_SIZE).decode()


def begin_event_json_with_id(kind: str, number: str, now: Nanos) -> Members:
    """Start a JSON event with the existing ID ``number``, for an event that is published more than once."""
    members = Members()
    members.text("type", kind)
    members.text("id", number)
    members.add_timestamp("timestamp", now)
    return members
