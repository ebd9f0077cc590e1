"""The error table matches the catalogue row by row."""

import re
from pathlib import Path

import pytest

from refjs.core.errors import table
from refjs.core.errors.table import ApiError

CATALOGUE = Path(__file__).parents[3] / "docs" / "spec" / "errors.md"
ROW = re.compile(
    r"^\| [^|]*ERR-(\d+)[^|]* \| (?P<code>\d+) \| (?P<status>\d+) \| (?P<name>\w+) \| (?P<text>.*?) \| ",
    re.MULTILINE,
)
RENAMED = {"CLUSTER_UN_SUPPORT_FEATURE": "CLUSTER_UNSUPPORTED_FEATURE", "STREAM_GENERAL_ERROR": "STREAM_GENERAL"}


def constant_name(nats_name: str) -> str:
    """Return our name for an error that NATS calls, for example, ``JSStreamNotFoundErr``."""
    stem = re.sub(r"(?:Err)?F?$", "", nats_name.removeprefix("JS")) if not nats_name.endswith("FC") else nats_name[2:]
    name = re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", stem).upper()
    return RENAMED.get(name, name)


def test_every_row_of_the_catalogue_is_in_the_table() -> None:
    """The constants of the table are exactly the 227 rows of the catalogue."""
    ours = {name: value for name, value in vars(table).items() if isinstance(value, ApiError)}
    rows = list(ROW.finditer(CATALOGUE.read_text(encoding="utf-8")))
    theirs = {
        constant_name(row["name"]): ApiError(int(row["status"]), int(row["code"]), row["text"].replace(r"\\", "\\"))
        for row in rows
    }
    assert len(rows) == len(theirs) == 227
    assert ours == theirs


@pytest.mark.req("ERR-GEN-005")
def test_codes_are_unique() -> None:
    """No two rows share a code, and 10001 is not one of them."""
    codes = [value.code for value in vars(table).values() if isinstance(value, ApiError)]
    assert len(set(codes)) == len(codes)
    assert 10001 not in codes


@pytest.mark.req("ERR-GEN-001")
def test_the_error_object_holds_code_err_code_and_description() -> None:
    """An error is written as an object of its status, code and text, in this order."""
    assert table.STREAM_NOT_FOUND.to_json() == '{"code":404,"err_code":10059,"description":"stream not found"}'


@pytest.mark.req("ERR-10071", "ERR-10042", "ERR-GEN-001")
def test_placeholders_in_an_error_text_are_filled_in_order() -> None:
    """Values fill the placeholders from left to right, and braces inside a value are left alone."""
    assert table.STREAM_WRONG_LAST_SEQUENCE.filled(5).text == "wrong last sequence: 5"
    filled = table.RESTORE_SUBSCRIBE_FAILED.filled("a{x}", "b")
    assert filled.text == "JetStream unable to subscribe to restore snapshot a{x}: b"
    assert filled.has_same_error_code(table.RESTORE_SUBSCRIBE_FAILED)


def test_empty_description_is_omitted_from_the_json() -> None:
    """A wrapper error that is filled with an empty string has no description."""
    assert table.STREAM_CREATE.filled("").to_json() == '{"code":500,"err_code":10049}'


@pytest.mark.req(
    "ERR-10011", "ERR-10016", "ERR-10019", "ERR-10022", "ERR-10032", "ERR-10033", "ERR-10036", "ERR-10053",
    "ERR-10061", "ERR-10066", "ERR-10067", "ERR-10068", "ERR-10073", "ERR-10078", "ERR-10085", "ERR-10087",
    "ERR-10092", "ERR-10093", "ERR-10096", "ERR-10103", "ERR-10104", "ERR-10105", "ERR-10106", "ERR-10114",
    "ERR-10132", "ERR-10180", "ERR-10181", "ERR-10182",
)  # fmt: skip
def test_unreachable_error_codes_are_in_the_table() -> None:
    """Every code that the catalogue calls unreachable has its row, with a status and a text."""
    text = CATALOGUE.read_text(encoding="utf-8").partition("## Not to be provoked")[2]
    codes = {int(code) for code in re.findall(r"\b10\d{3}\b", text.partition("Only where servers form")[0])}
    rows = {value.code: value for value in vars(table).values() if isinstance(value, ApiError)}
    assert len(codes) > 28
    assert all(400 <= rows[code].status < 600 and rows[code].text for code in codes)


@pytest.mark.req(
    "ERR-10004", "ERR-10006", "ERR-10007", "ERR-10009", "ERR-10029", "ERR-10041", "ERR-10045", "ERR-10048",
    "ERR-10050", "ERR-10051", "ERR-10063", "ERR-10072", "ERR-10076", "ERR-10117", "ERR-10118", "ERR-10119",
    "ERR-10158", "ERR-10163", "ERR-10167",
)  # fmt: skip
def test_internal_failure_codes_have_the_expected_status_and_text() -> None:
    """The codes that the catalogue says a client cannot provoke still have their status and text."""
    rows = {value.code: (value.status, value.text) for value in vars(table).values() if isinstance(value, ApiError)}
    expected = {
        10004: (503, "incomplete results"),
        10006: (500, "JetStream not in clustered mode"),
        10007: (500, "JetStream cluster not assigned to this server"),
        10009: (500, "JetStream cluster can not handle request"),
        10029: (500, "{err}"),
        10041: (500, "{err}"),
        10045: (500, "{err}"),
        10048: (500, "{err}"),
        10050: (500, "{err}"),
        10051: (500, "{err}"),
        10063: (503, "expected stream sequence does not match"),
        10072: (500, "JetStream unable to open temp storage for restore"),
        10076: (503, "JetStream not enabled"),
        10117: (500, "subject details would exceed maximum allowed"),
        10118: (500, "stream is offline"),
        10119: (500, "consumer is offline"),
        10158: (409, "duplicate message id is in process"),
        10163: (503, "expected last sequence per subject temporarily unavailable"),
        10167: (429, "too many requests"),
    }
    assert {code: rows[code] for code in expected} == expected


@pytest.mark.req("ERR-GEN-003")
def test_generic_error_text_is_only_the_wrapped_reason() -> None:
    """The text of a generic code is the reason that it wraps, without a prefix."""
    rows = {value.code: value for value in vars(table).values() if isinstance(value, ApiError)}
    for code in (10012, 10049, 10051, 10052, 10057, 10069, 10077, 10094, 10110, 10111):
        assert rows[code].filled("why").text == "why"
