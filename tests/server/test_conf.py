"""The grammar of configuration files: no input crashes the parser, and values round-trip."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.configuration.digest import compute_config_digest
from refjs.configuration.parser import parse_file, parse_text
from refjs.configuration.values import ConfigError, Value

type Plain = "str | int | bool | list[Plain] | dict[str, Plain]"

texts = st.text(st.characters(codec="utf-8", exclude_characters="\0"))
keys = texts.filter(lambda key: not {"'", '"'} <= {*key})  # Keys have no escapes.
plain = st.recursive(
    texts | st.integers(-(1 << 63), (1 << 63) - 1) | st.booleans(),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(keys, inner, max_size=4),
    max_leaves=12,
)


def written(value: Plain) -> str:
    """Return the value in configuration syntax."""
    match value:
        case bool():
            return "yes" if value else "no"
        case int():
            return f"{value} "
        case str():
            escaped = value.replace("\\", "\\\\").replace('"', '\\"')
            return f'"{escaped}"'
        case list():
            return f"[{''.join(written(each) + chr(10) for each in value)}]"
        case dict():
            return "{" + "".join(f"{key_of(key)}: {written(each)}\n" for key, each in value.items()) + "}"


def key_of(key: str) -> str:
    """Return the key in quotes that it does not contain."""
    return f"'{key}'" if "'" not in key else f'"{key}"'


def read(value: Value) -> Plain:
    """Return the value without its source locations."""
    match value.content:
        case list():
            return [read(each) for each in value.content]
        case dict():
            return {key: read(each) for key, each in value.content.items()}
        case bool() | int() | str():
            return value.content
        case _:
            raise AssertionError("not written")


def outcome(text: str) -> str:
    """Return the digest of the values, or the error message."""
    try:
        return compute_config_digest(parse_text(text, "f", {"a": "$a", "k": "1k"}))
    except ConfigError as error_text:
        return str(error_text)


@pytest.mark.req("CFG-GRM-001", "CFG-GRM-002")
@given(value=plain)
def test_values_round_trip_through_the_parser(value: Plain) -> None:
    """Parsing the text of any value gives the same value."""
    assert read(parse_text(f"x: {written(value)}\n", "f", {})["x"]) == value


@given(text=st.text() | st.text("{}[]()'\"=:,;#/$\\\n\r a1.-kinclude"))
def test_arbitrary_text_does_not_crash_the_parser(text: str) -> None:
    """Any text gives either values or a configuration error."""
    assert outcome(text)


@pytest.mark.parametrize("text", ["[" * 100_000, "a {" * 100_000, "{" * 100_000, "x: " + "[" * 9_999 + "]" * 9_999])
@pytest.mark.long
def test_deep_nesting_does_not_overflow_the_stack(text: str) -> None:
    """Nesting of any depth is parsed or rejected without exhausting the stack."""
    assert outcome(text)


@pytest.mark.req("CFG-GRM-004", "CFG-GRM-010")
def test_include_cycle_is_rejected(tmp_path: Path) -> None:
    """A file that includes itself, directly or indirectly, gets a clear error. nats-server crashes on it."""
    path = tmp_path / "a.conf"
    path.write_text("include b.conf\n")
    (tmp_path / "b.conf").write_text("include a.conf\n")
    with pytest.raises(ConfigError) as refused:
        parse_file(str(path), {})
    within = f"error parsing include file 'a.conf', {path} includes itself"
    assert str(refused.value) == f"error parsing include file 'b.conf', {within}"
    path.write_text("x: $X\n")
    with pytest.raises(ConfigError, match=r"variable reference cycle for 'X'"):
        parse_file(str(path), {"X": f"1\ninclude {'../' * 20}{path}"})


@pytest.mark.req("CFG-GRM-006", "CFG-GRM-009")
def test_values_have_the_line_and_byte_column_of_their_key() -> None:
    """A value's location is the start of its key. Columns count bytes, from 0 on line 1 and from 1 on others."""
    values = parse_text('port: 1, "\u00e9": 2\n  c: {\n\u00e9: [1 2]}'.replace("1 2", "a"), "f", {})
    assert str(values["port"].location) == "f:1:0"
    assert str(values["\u00e9"].location) == "f:1:10"
    assert str(values["c"].location) == "f:2:3"
    inner = values["c"].content
    assert isinstance(inner, dict)
    assert str(inner["\u00e9"].location) == "f:3:1"
