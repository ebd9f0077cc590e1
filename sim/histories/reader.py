"""Decodes one line of a history, and rejects lines that the checkers would misinterpret.

Unknown fields in a history record are normally ignored. An unknown field is an error if it looks like a misspelling of
a field that the record omits. If a misspelled field were ignored, the checkers would use the field's default value and
could report a false violation.
"""

import json
import re
from collections import Counter
from difflib import SequenceMatcher
from functools import lru_cache
from typing import Final, get_args

import msgspec

from refjs.support.validation_errors import format_validation_error
from sim.histories.records import Began, Observed, Record, Requested
from sim.world.world import NEVER

TIME_MAX: Final = NEVER - 1
NUMBER_MAX: Final = 2**64 - 1

_DECODER: Final = msgspec.json.Decoder(Record)
_TYPES: Final = tuple(str(record.__struct_config__.tag) for record in get_args(Record))
_LONG_NUMBER: Final = re.compile(rb"\d{20}")
_WORD: Final = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])|\d+")
_SPELLED_OUT: Final = {
    "conn": "connection", "dup": "duplicate", "err": "error", "msg": "message", "msgs": "messages",
    "seq": "sequence", "seqno": "sequence", "subj": "subject", "val": "value",
}  # fmt: skip
_TYPO_SIMILARITY: Final = 0.75


class BadRecordError(Exception):
    """Raised when a line is not a valid history record. The error message gives the reason."""


def decode_record(line: bytes) -> Record:
    """Decode one line of a history. Raise ``BadRecordError`` if the line is not a valid record."""
    try:
        record: Record = _DECODER.decode(line)
        if msgspec.json.encode(record) != line:  # a canonical line has no unknown or duplicate fields
            _check_field_names(record, json.loads(line, object_pairs_hook=_reject_duplicate_fields))
    except msgspec.ValidationError as error:
        raise BadRecordError(
            format_validation_error(error, _TYPES if str(error).endswith("`$.type`") else ())
        ) from error
    except (msgspec.DecodeError, ValueError) as error:
        problem = "the line is cut off" if "truncated" in str(error) else str(error)
        raise BadRecordError(problem) from error
    except RecursionError as error:
        raise BadRecordError("the JSON is nested too deeply") from error
    if not isinstance(record, Began):
        _check_number_ranges(record, has_long_number=bool(_LONG_NUMBER.search(line)))
    return record


def _reject_duplicate_fields(pairs: list[tuple[str, object]]) -> dict[str, object]:
    fields = dict(pairs)
    if len(fields) < len(pairs):
        ((name, _),) = Counter(name for name, _ in pairs).most_common(1)
        raise BadRecordError(f"duplicate field {name!r}")
    return fields


def _check_field_names(record: msgspec.Struct, fields: dict[str, object]) -> None:
    known = record.__struct_fields__
    for name, value in fields.items():
        if name not in known:
            if meant := next((each for each in known if each not in fields and _is_misspelling(name, each)), None):
                raise BadRecordError(f"unknown field {name!r}; did you mean {meant!r}?")
        elif isinstance(value, dict) and isinstance(inner := getattr(record, name), msgspec.Struct):
            _check_field_names(inner, value)


@lru_cache(maxsize=4096)
def _is_misspelling(name: str, field: str) -> bool:
    """Return whether ``name`` differs from ``field`` only by letter case, an abbreviation, or a typo."""
    written, right = _WORD.findall(name), _WORD.findall(field)
    if _expand_abbreviations(written) == _expand_abbreviations(right):
        return True
    if len(written) != len(right) or abs(len(name) - len(field)) > 1:
        return False
    one, other = name.lower(), field.lower()
    matching = sum(block.size for block in SequenceMatcher(None, one, other).get_matching_blocks())
    longest = max(len(one), len(other))
    return sorted(one) == sorted(other) or (matching == longest - 1 and matching / longest >= _TYPO_SIMILARITY)


def _expand_abbreviations(words: list[str]) -> str:
    return "".join(_SPELLED_OUT.get(word.lower(), word.lower()) for word in words)


def _check_number_ranges(record: Record, *, has_long_number: bool) -> None:
    assert not isinstance(record, Began)
    if not 0 <= record.at <= TIME_MAX:
        raise BadRecordError(f"at: expected nanoseconds since the start of the run, from 0 to {TIME_MAX:,}")
    if isinstance(record, Requested) and record.keep < 0:
        raise BadRecordError("keep: must be at least 0")
    if has_long_number:
        numbers = [(name, value) for name, value in msgspec.structs.asdict(record).items() if isinstance(value, int)]
        numbers += [("messages", seq) for seq, _ in record.messages] if isinstance(record, Observed) else []
        for name, number in numbers:
            if abs(number) > NUMBER_MAX:
                raise BadRecordError(f"{name}: the number does not fit in 64 bits")
