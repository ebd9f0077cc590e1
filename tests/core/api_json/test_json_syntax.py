"""The JSON reader accepts what the standard library accepts, and refuses everything else with an error message."""

import json

from hypothesis import given
from hypothesis import strategies as st

from refjs.core.types.json_syntax import Json, JsonSyntaxError, parse_json_values, parse_single_json_value
from refjs.core.types.json_text import quote

type Plain = dict[str, "Plain"] | list["Plain"] | str | int | float | bool | None

scalars = st.none() | st.booleans() | st.integers() | st.text(st.characters(codec="utf-8"))
values = st.recursive(
    scalars, lambda inner: st.lists(inner) | st.dictionaries(st.text(st.characters(codec="utf-8")), inner)
)


def plain(node: Json) -> Plain:
    """Return a node as the standard library would."""
    match node.kind:
        case "object":
            return {key: plain(item) for key, item in zip(node.keys, node.items, strict=True)}
        case "array":
            return [plain(item) for item in node.items]
        case "string":
            return node.text
        case "number":
            return int(node.text)
        case "bool":
            return node.text == "true"
        case _:
            return None


@given(value=values, indent=st.sampled_from([None, 1]), ascii_only=st.booleans())
def test_json_from_the_standard_library_round_trips(value: Plain, indent: int | None, *, ascii_only: bool) -> None:
    """Output of the standard library is read as the same value, with or without whitespace and escapes."""
    text = json.dumps(value, indent=indent, ensure_ascii=ascii_only).encode()
    node = parse_single_json_value(text)
    assert plain(node) == value
    assert node.raw == text


@given(st.lists(values, max_size=4))
def test_whitespace_separated_values_are_all_read(several: list[Plain]) -> None:
    """A body may hold several values that are separated by whitespace."""
    nodes, fault = parse_json_values(" \n".join(json.dumps(value) for value in several).encode())
    assert [plain(node) for node in nodes] == several
    assert fault == ""


def fault_of(body: bytes) -> str | None:
    """Return what is wrong with ``body``, or None."""
    try:
        parse_single_json_value(body)
    except JsonSyntaxError as error:
        return str(error)
    return None


def is_json(text: str) -> bool:
    """Return whether the standard library accepts ``text``, not counting NaN and Infinity."""
    try:
        json.loads(text, parse_constant=int)
    except ValueError:
        return False
    return True


@given(st.binary(max_size=60) | st.text('{}[]",:\\u09aeE+-. \ntrfalsn', max_size=30).map(str.encode))
def test_reader_accepts_the_same_bytes_as_the_standard_library(body: bytes) -> None:
    """No bytes break the reader, and it refuses what the standard library refuses."""
    fault = fault_of(body)
    assert fault != ""
    assert (fault is None) == is_json(body.decode(errors="replace"))


@given(st.text(st.characters(codec="utf-8")))
def test_quoted_text_round_trips_and_is_html_safe(text: str) -> None:
    """A quoted text is a JSON string of the same text, without a character that HTML or JavaScript might mistake."""
    quoted = quote(text)
    assert json.loads(quoted) == text
    assert not set("<>&\u2028\u2029") & set(quoted)
