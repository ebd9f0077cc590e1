"""Removes from a step the headers and fields that a server need not support."""

from collections.abc import Callable

from msgspec.structs import replace

from refjs.conform.language.matching import Json
from refjs.conform.traces.trace import Request


def strip_request(step: Request, is_allowed: Callable[[Request], bool]) -> Request:
    """Return ``step`` with only the headers and fields that ``is_allowed`` accepts in a request of their own."""
    bare = replace(step, headers={}, json=None)

    def keep_fields(body: dict[str, Json]) -> dict[str, Json]:
        return {name: value for name, value in body.items() if is_allowed(replace(bare, json={name: value}))}

    headers = {name: value for name, value in step.headers.items() if is_allowed(replace(bare, headers={name: value}))}
    body = step.json
    if isinstance(body, dict):
        config = body.get("config")
        body = keep_fields({**body, "config": keep_fields(config)} if isinstance(config, dict) else body)
    return replace(step, headers=headers, json=body)
