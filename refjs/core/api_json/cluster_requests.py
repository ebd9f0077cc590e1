"""Decoders for cluster administration requests, such as leader step-down and peer removal (CLU-CHG, CLU-MET)."""

from typing import Final, final

from refjs.core.api_json.fields import (
    INT,
    TEXT,
    TEXTS,
    Record,
    Struct,
    decode_optional_body,
    decode_request_body,
    is_empty_request,
)
from refjs.core.api_json.stream_config_request import PLACEMENT
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.config import Placement
from refjs.core.types.release_behaviour import ReleaseBehaviour

STEP_DOWN: Final = Struct("server.JSApiLeaderStepdownRequest", {"placement": PLACEMENT})
_PEER: Final = {
    "stream_remove_peer_response": Struct("server.JSApiStreamRemovePeerRequest", {"peer": TEXT}),
    "stream_evacuate_peer_response": Struct("server.JSApiStreamEvacuatePeerRequest", {"peer": TEXT}),
    "consumer_remove_peer_response": Struct("server.JSApiConsumerRemovePeerRequest", {"peer": TEXT}),
    "consumer_evacuate_peer_response": Struct("server.JSApiConsumerEvacuatePeerRequest", {"peer": TEXT}),
}
_SERVER: Final = {"peer": TEXT, "peer_id": TEXT}
_REMOVE: Final = Struct("server.JSApiMetaServerRemoveRequest", _SERVER)
_EVACUATE: Final = Struct("server.JSApiMetaServerEvacuateRequest", _SERVER)
MOVE: Final = Struct(
    "server.JSApiMetaServerStreamMoveRequest", {"server": TEXT, "cluster": TEXT, "domain": TEXT, "tags": TEXTS}
)
_RESCUE: Final = Struct("server.JSApiMetaRescueRequest", {"quorum_needed": INT})


@final
@dataclass(frozen=True, slots=True)
class MoveRequest:
    """A request to move a stream replica to a server that has the given ``tags``.

    ``server`` names the server that currently holds the replica. If ``server`` is empty, any replica may be moved.
    """

    server: str
    tags: list[str]


def decode_step_down(body: bytes, profile: ReleaseBehaviour) -> Placement | ApiError:
    """Decode the requested placement of the new leader from a step-down request (CLU-CHG-006).

    If the step-down request has an empty body, any server may become the new leader.
    """
    record = decode_optional_body(body, STEP_DOWN, profile)
    if isinstance(record, ApiError):
        return record
    wish = record.get_record("placement")
    return (
        Placement()
        if wish is None
        else Placement(wish.get_string("cluster"), wish.get_strings("tags"), wish.get_string("preferred"))
    )


def decode_peer_remove(body: bytes, kind: str, profile: ReleaseBehaviour) -> str | ApiError:
    """Decode the name or ID of the server to remove from a stream's or consumer's peer set (CLU-CHG-005).

    ``kind`` is the type of the response to the request.
    """
    record = decode_request_body(body, _PEER[kind], profile)
    return record if isinstance(record, ApiError) else record.get_string("peer") or table.BAD_REQUEST


def decode_server_remove(body: bytes, profile: ReleaseBehaviour) -> str | ApiError:
    """Decode the name or ID of the server to remove from the cluster (CLU-MET-007)."""
    return _read_peer_id_or_name(decode_request_body(body, _REMOVE, profile))


def decode_server_evacuate(body: bytes, profile: ReleaseBehaviour) -> str | ApiError:
    """Decode the name or ID of the server whose streams are to be moved to other servers (CLU-CHG-007)."""
    return _read_peer_id_or_name(decode_request_body(body, _EVACUATE, profile))


def _read_peer_id_or_name(record: Record | ApiError) -> str | ApiError:
    if isinstance(record, ApiError):
        return record
    return record.get_string("peer_id") or record.get_string("peer") or table.BAD_REQUEST


def decode_stream_move(body: bytes, profile: ReleaseBehaviour) -> MoveRequest | ApiError:
    """Decode a stream move request (CLU-CHG-009).

    The ``cluster`` and ``domain`` fields are ignored, because a stream can move only within one cluster.
    """
    record = decode_request_body(body, MOVE, profile)
    return (
        record
        if isinstance(record, ApiError)
        else MoveRequest(record.get_string("server"), record.get_strings("tags") or [])
    )


def decode_meta_rescue(body: bytes, profile: ReleaseBehaviour) -> int | ApiError:
    """Decode the requested quorum size for the metadata group from a META.RESCUE request (CLU-MET-010)."""
    if is_empty_request(body):
        return table.BAD_REQUEST
    record = decode_request_body(body, _RESCUE, profile)
    return record if isinstance(record, ApiError) else record.get_integer("quorum_needed")
