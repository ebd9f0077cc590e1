"""The errors in a request's body that take precedence over a refusal of the request (STR-API-011, CLU-RD-002)."""

from refjs.core.api_json.cluster_requests import decode_peer_remove
from refjs.core.api_json.consumer_requests import decode_consumer_create, decode_consumer_pause
from refjs.core.api_json.fields import is_empty_request
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.types.release_behaviour import ReleaseBehaviour


def find_early_error(kind: str, body: bytes, profile: ReleaseBehaviour) -> ApiError | None:
    """Return the error in a body that is checked before everything else. ``kind`` is the type of the response."""
    asked: object = None
    if kind == "consumer_create_response":
        asked = decode_consumer_create(body, profile)
    elif kind == "consumer_pause_response":
        asked = decode_consumer_pause(body, profile)
    elif kind == "consumer_info_response" and not is_empty_request(body):
        asked = table.NOT_EMPTY_REQUEST
    return asked if isinstance(asked, ApiError) else None


def find_leader_independent_error(kind: str, body: bytes, profile: ReleaseBehaviour) -> ApiError | None:
    """Return the error in a body that is checked after the API level and the account, but needs no stream leader."""
    asked: object = None
    if kind in ("consumer_remove_peer_response", "consumer_evacuate_peer_response"):
        asked = decode_peer_remove(body, kind, profile)
    elif kind == "consumer_delete_response" and not is_empty_request(body):
        asked = table.NOT_EMPTY_REQUEST
    return asked if isinstance(asked, ApiError) else None
