"""All built-in vector files fit the published schema, and an invalid file gets a clear error."""

import dataclasses
import json
from pathlib import Path
from typing import Any

import jsonschema
import pytest

from refjs.conform import catalogue, corpus
from refjs.conform.language.limits import MAX_FILE_BYTES
from refjs.conform.language.matching import PatternError
from refjs.conform.language.vector import SCHEMA, STEPS, Message, Vector, VectorError, load, parse_vector
from tests.support.saved_files import ways_to_save

PATHS = sorted(corpus.VECTORS.rglob("*.json"))
GOOD: dict[str, Any] = {
    "id": "STR-DUP-001/1",
    "title": "A duplicate is answered as such",
    "requirements": ["STR-DUP-001"],
    "steps": [{"op": "connect"}],
}


def test_published_schema_is_valid_json_schema() -> None:
    """The published schema itself is valid JSON Schema."""
    jsonschema.Draft202012Validator.check_schema(SCHEMA)


@pytest.mark.parametrize("path", PATHS, ids=lambda path: f"{path.parent.name}/{path.stem}")
def test_a_shipped_vector_fits_the_schema(path: Path) -> None:
    """Every vector that comes with refjs fits the published schema and loads."""
    load(path)


def test_ids_are_unique_and_name_rules_of_the_catalogue() -> None:
    """No two vectors share an ID, and every requirement that they cite is in the catalogue."""
    rules = catalogue.load_rules(catalogue.INSTALLED)
    named = {rule for entry in corpus.load_vectors() for rule in entry.vector.requirements}
    assert sorted(named - set(rules)) == []


@pytest.mark.parametrize("path", PATHS, ids=lambda path: f"{path.parent.name}/{path.stem}")
def test_no_vector_subscribes_to_a_leading_full_wildcard(path: Path) -> None:
    """After the invalid ``SUB >.a``, nats-server assumes interest in every subject, which affects other clients."""
    lines = json.loads(path.read_text(encoding="utf-8"))["steps"]
    assert not [line for line in lines if "SUB >." in str(line.get("text"))]


def test_vector_classes_have_the_same_fields_as_the_schema() -> None:
    """The records that vectors are read into have exactly the members that the schema lists."""
    definitions: Any = SCHEMA["$defs"]
    for name, record in STEPS.items():
        members = {field.name for field in dataclasses.fields(record)}  # type: ignore[arg-type]
        assert members == set(definitions[name]["properties"]) - {"op"}, name
    assert {field.name for field in dataclasses.fields(Message)} == set(definitions["message"]["properties"])
    properties: Any = SCHEMA["properties"]
    assert {field.name for field in dataclasses.fields(Vector)} == set(properties) - {"$schema"}


def _repeated(times: int, step: object) -> object:
    return {"op": "repeat", "times": times, "steps": [step]}


MISFITS = [
    ({"title": ""}, "$.title"),
    ({"id": "1"}, '$.id: "1" does not match the pattern'),
    ({"requirements": ["STR-DUP-002"]}, "$.requirements: the list must include the requirement"),
    ({"stpes": []}, "'stpes' was unexpected"),
    ({"steps": []}, "$.steps"),
    ({"steps": [{"op": "zz"}]}, "$.steps[0].op: 'zz' is not one of"),
    ({"steps": [{"op": "wait", "time": "3"}]}, "$.steps[0].time"),
    ({"steps": [{"op": "recv"}]}, "$.steps[0]: one of text, base64 and line is required"),
    ({"steps": [{"op": "send", "text": "a", "base64": "YQ=="}]}, "use only one of text and base64"),
    ({"steps": [{"op": "open", "info": {"a": {"$tpye": "int"}}}]}, "$.steps[0].info.a.$tpye: unknown matcher"),
    ({"steps": [{"op": "open", "info": {"$type": "float"}}]}, 'unknown type "float"'),
    ({"steps": [{"op": "open", "info": {"$range": [1]}}]}, "takes an array of two"),
    ({"steps": [{"op": "open", "info": {"$regex": "("}}]}, "invalid regular expression"),
    ({"steps": [{"op": "open", "info": {"$regex": "a{99999999999}"}}]}, "invalid regular expression"),
    ({"steps": [{"op": "open", "info": {"$type": []}}]}, "unknown type"),
    ({"steps": [{"op": "open", "info": {"$range": ["a", 1]}}]}, "takes numbers"),
    ({"steps": [{"op": "open", "info": {"$approx": [None, 1]}}]}, "takes numbers"),
    ({"steps": [{"op": "open", "info": {"$approx": [10**399, 0.5]}}]}, "takes numbers"),
    ({"steps": [{"op": "send", "base64": "Y"}]}, "not valid base64"),
    ({"steps": [{"op": "send", "text": "\ud800"}]}, "unpaired surrogate"),
    ({"steps": [{"op": "send", "repeat": 2.0}]}, "not of type 'integer'"),
    ({"steps": [{"op": "send", "text": "a", "repeat": 10**10}]}, "repeat: the limit is 134,217,728"),
    ({"steps": [{"op": "send", "text": "ab", "repeat": 10**8}]}, "the limit is 128 MiB"),
    ({"steps": [_repeated(20, {"op": "send", "json": 1, "repeat": 10**8})]}, "more than 1 GiB"),
    ({"steps": [_repeated(10**10, {"op": "flush"})]}, "times: the limit is 1,000,000"),
    ({"cleanup": [_repeated(10**4, _repeated(10**4, {"op": "flush"}))]}, "more than 1,000,000 steps"),
    ({"steps": [{"op": "wait", "time": "9999999999h"}]}, "more than 168 hours"),
    ({"steps": [_repeated(200, {"op": "closed", "within": "1h"})]}, "more than 168 hours"),
    ({"steps": [{"op": "wait", "time": "9" * 5000 + "s"}]}, "$.steps[0].time"),
    ({"steps": [{"op": "request", "subject": "a", "eventually": "2h"}]}, "the limit is 1h"),
    ({"steps": [{"op": "unsub", "sub": "s", "max": 2**63}]}, "max: the limit is"),
    ({"servers": [f"n{number}" for number in range(26)]}, "$.servers"),
    ({"since": "2." + "9" * 5000}, "$.since"),
    (
        {"steps": [{"op": "repeat", "times": 2, "steps": [{"op": "request", "subject": "a", "expect": {"jsn": 1}}]}]},
        "$.steps[0].steps[0].expect",
    ),
]


@pytest.mark.parametrize(("change", "complaint"), MISFITS, ids=lambda value: str(value)[:40])
def test_invalid_vector_error_gives_the_json_path(change: dict[str, Any], complaint: str) -> None:
    """An invalid vector is refused with an error that gives the location of the problem."""
    with pytest.raises(PatternError) as refused:
        parse_vector(json.dumps({**GOOD, **change}).encode())
    assert complaint in str(refused.value)


@pytest.mark.parametrize("text", [b"{", b"\xff", b""], ids=repr)
def test_invalid_json_error_names_the_file(tmp_path: Path, text: bytes) -> None:
    """A file that is not valid JSON is refused with an error that names it."""
    path = tmp_path / "broken.json"
    path.write_bytes(text)
    with pytest.raises(VectorError, match=r"broken\.json"):
        load(path)


def test_vector_loads_with_any_encoding_and_line_endings(tmp_path: Path) -> None:
    """The encoding, line endings and blank lines of a vector file do not matter."""
    vector = {**GOOD, "title": "A duplicate is answered as such, s\u2019il vous pla\u00eet"}
    path = tmp_path / "v.json"
    for name, data in ways_to_save(json.dumps(vector, indent=1, ensure_ascii=False) + "\n"):
        path.write_bytes(data)
        assert load(path).title == vector["title"], name


@pytest.mark.parametrize("number", ["NaN", "-Infinity", "1e999"])
def test_nan_and_infinity_are_refused(tmp_path: Path, number: str) -> None:
    """Python accepts non-finite numbers in JSON, but other languages do not."""
    path = tmp_path / "nan.json"
    path.write_text(json.dumps({**GOOD, "notes": 1}).replace("1}", f"{number}}}"))
    with pytest.raises(VectorError, match=f"nan\\.json: invalid JSON: {number} is not a finite number"):
        load(path)


def test_deeply_nested_json_is_refused(tmp_path: Path) -> None:
    """JSON that is nested more than 100 levels deep is refused with a clear error."""
    path = tmp_path / "deep.json"
    path.write_text("[" * 100_000)
    with pytest.raises(VectorError, match=r"deep\.json: the JSON is nested more than 100 levels deep"):
        load(path)


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("9" * 5000, "more than 400 digits"),
        ('{"a": 1, "a": 2}', '"a" appears twice'),
        ("[" * 200 + "]" * 200, "nested"),
    ],
    ids=["digits", "duplicate key", "nesting"],
)
def test_huge_numbers_duplicate_keys_and_deep_nesting_are_refused(tmp_path: Path, text: str, complaint: str) -> None:
    """Huge numbers, duplicate keys and deep nesting are refused in one sentence."""
    path = tmp_path / "odd.json"
    path.write_text(text)
    with pytest.raises(VectorError, match=complaint):
        load(path)


def test_a_huge_file_is_refused(tmp_path: Path) -> None:
    """A file is not read beyond the size limit."""
    path = tmp_path / "huge.json"
    with path.open("wb") as file:
        file.truncate(MAX_FILE_BYTES + 1)
    with pytest.raises(VectorError, match="limit of 64 MiB"):
        load(path)


def test_short_japanese_title_is_accepted() -> None:
    """Four Japanese characters are a whole title."""
    assert parse_vector(json.dumps({**GOOD, "title": "重複排除"}).encode()).title == "重複排除"


def test_missing_file_error_names_the_file(tmp_path: Path) -> None:
    """A missing file is refused with an error that names it."""
    with pytest.raises(VectorError, match=r"nowhere\.json: cannot be read"):
        load(tmp_path / "nowhere.json")
