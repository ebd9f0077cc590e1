"""The fields that simulated clients read from API responses and publish acknowledgements."""

from typing import Final, final

import msgspec

from refjs.core.types.units import Seq


@final
class ResponseError(msgspec.Struct, frozen=True):
    """The error object in an API response."""

    code: int = 0
    err_code: int = 0
    description: str = ""


@final
class Response(msgspec.Struct, frozen=True):
    """The fields of an API response or publish acknowledgement that clients use."""

    error: ResponseError | None = None
    seq: Seq = 0
    duplicate: bool = False


read_response: Final = msgspec.json.Decoder(Response).decode
"""Decodes a JSON payload into a ``Response``."""
