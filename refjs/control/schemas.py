"""Generates the JSON schemas of the control API from the table of operations."""

import json
from typing import Final

from refjs.control.fields import Json
from refjs.control.operations import OPERATIONS, SERVER, Operation, make_field_schema

_DIALECT: Final = "https://json-schema.org/draft/2020-12/schema"
_COMMON: Final = {
    "server": make_field_schema("string", "the ID of the test server"),
    "now": make_field_schema("string", "the time on the test server's clock, in RFC 3339 format"),
    "text": {"type": "array", "items": {"type": "string"}, "description": "the reply as lines for people to read"},
}
_FAILURE: Final = {
    "type": "object",
    "properties": {
        "error": {
            "type": "object",
            "properties": {
                "code": make_field_schema("integer", "an HTTP status"),
                "description": make_field_schema("string", "one sentence"),
            },
            "required": ["code", "description"],
        }
    },
    "required": ["error"],
}


def request_schema(operation: Operation) -> Json:
    """Return the schema of an operation's request."""
    properties = {
        each.name: {**each.kind.schema, "description": each.help}
        | ({} if each.default is None else {"default": each.default})
        for each in (*operation.fields, SERVER)
    }
    return {
        "$schema": _DIALECT,
        "title": f"{operation.name} request",
        "description": operation.summary,
        "type": "object",
        "properties": properties,
        "required": [each.name for each in operation.fields if each.required],
        "additionalProperties": False,
    }


def reply_schema(operation: Operation) -> Json:
    """Return the schema of an operation's reply, which is either a result or an error."""
    properties = {**_COMMON, **operation.reply}
    result = {"type": "object", "properties": properties, "required": list(properties)}
    return {"$schema": _DIALECT, "title": f"{operation.name} reply", "oneOf": [result, _FAILURE]}


def show(_sandbox: object) -> Json:
    """Handle the operation ``schemas``."""
    schemas = {name: {"request": request_schema(op), "reply": reply_schema(op)} for name, op in OPERATIONS.items()}
    return {"schemas": schemas, "text": json.dumps(schemas, indent=2).splitlines()}
