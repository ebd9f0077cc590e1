"""Conversion of JWT claims from the version 1 format, which was used until 2020, to version 2 (PRO-AUT-004).

A version 1 JWT stores the type, tags and issuer account at the top level instead of inside the ``nats`` object. Version
1 user JWTs have no subscription or data limits. Version 1 account JWTs support neither JetStream nor subject mappings.
"""

from typing import Final

from refjs.core.account.claims.claim_fields import Fields
from refjs.core.types.json_syntax import Json

VERSION: Final = 1
_BESIDE: Final = ("type", "tags", "issuer_account")
_UNBOUND: Final = ("subs", "data", "payload")
_LATER: Final = ("mappings", "default_permissions", "authorization", "trace", "cluster_traffic")
_LIMITS_LATER: Final = ("mem_storage", "disk_storage", "tiered_limits", "disallow_bearer")


def is_v1_jwt(claims: Fields) -> bool:
    """Return whether a JWT payload uses version 1. Raise ``ClaimsError`` if the payload is malformed."""
    return claims.get_string("type") != "" or claims.get_object("nats").get_integer("version") == VERSION


def upgrade_v1_claims(claims: Fields) -> Fields:
    """Build the version 2 ``nats`` object from version 1 claims. Raise ``ClaimsError`` if a field is invalid."""
    body = claims.get_object("nats")
    members: dict[str, Json | None] = {}
    match claims.get_string("type"):
        case "user":
            members = {name: Json("number", "-1") for name in _UNBOUND if not body.has_field(name)}
        case "account":
            members = dict.fromkeys(_LATER)
            members["limits"] = body.get_object("limits").with_fields(dict.fromkeys(_LIMITS_LATER)).as_json()
        case "activation":
            members["kind"] = body.get_value("type")
        case _:
            pass
    return body.with_fields(members).with_fields({name: claims.get_value(name) for name in _BESIDE})
