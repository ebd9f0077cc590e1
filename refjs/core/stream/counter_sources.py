"""Counters that aggregate the counters of other streams (STR-CTR-004).

The ``Nats-Counter-Sources`` header of an aggregated counter records the last value received for each origin stream and
subject. When a new counter value arrives from an origin stream, the aggregated total changes by the difference between
the new value and the previous value from that stream.
"""

import json
from typing import Final

from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.stream import counter
from refjs.core.stream.entries import Publish, Refused, with_body
from refjs.core.stream.lost_totals import LostTotals
from refjs.core.types.json_syntax import normalize_surrogates
from refjs.core.types.json_text import quote
from refjs.core.types.message import StoredMessage
from refjs.core.wire import headers

HEADER: Final = b"Nats-Counter-Sources"
_ORIGIN: Final = b"Nats-Stream-Source"
_INCREMENT: Final = b"Nats-Incr"
_SUBJECT_AT: Final = 4

type _Sums = dict[str, dict[str, str]]


def build_increment(
    last: StoredMessage | None, entry: Publish, increment: bytes, losses: LostTotals
) -> Publish | Refused:
    """Return the message that adds a client's increment to the total in ``last``, the last message on its subject."""
    error = losses.check_total(entry.subject, last)
    payload = counter.add(last, increment) if error is None else None
    if payload is None:
        return Refused(error or table.MESSAGE_COUNTER_BROKEN)
    block = _carry_over_sources_header(last, entry.body[: entry.header_size])
    return with_body(entry, len(block), block + payload)


def build_sourced_increment(last: StoredMessage | None, entry: Publish, losses: LostTotals) -> Publish | ApiError:
    """Return the message that adds a sourced counter value to the local total, or an error if that is not possible.

    ``last`` is the last stored message on the counter's subject.
    """
    block = entry.body[: entry.header_size]
    if not headers.get(block, _INCREMENT):
        return table.MESSAGE_INCR_MISSING
    value = counter.value_from_payload(entry.body[entry.header_size :])
    origin = (headers.get(block, _ORIGIN) or b"").decode(errors="replace").split(" ")
    if value is None or len(origin) <= _SUBJECT_AT:
        return table.MESSAGE_COUNTER_BROKEN
    if error := losses.check_total(entry.subject, last):
        return error
    sums = {} if last is None else _parse_counter_sources_header(last.headers())
    of_origin = sums.setdefault(origin[0], {})
    before = counter.parse_integer(of_origin.get(origin[_SUBJECT_AT], "0").encode())
    increment = counter.format_integer(counter.parse_integer(value) - before)
    payload = counter.add(last, increment)
    if payload is None:
        return table.MESSAGE_COUNTER_BROKEN
    of_origin[origin[_SUBJECT_AT]] = value.decode()
    block = _set_counter_sources_header(
        headers.replace_value(block, _INCREMENT, increment), _encode_counter_sources(sums)
    )
    return with_body(entry, len(block), block + payload)


def _carry_over_sources_header(last: StoredMessage | None, block: bytes) -> bytes:
    """Return the headers of a client's increment, with the ``Nats-Counter-Sources`` header of ``last`` added."""
    known = None if last is None else headers.get(last.headers(), HEADER)
    return block if known is None else _set_counter_sources_header(block, known)


def _set_counter_sources_header(block: bytes, text: bytes) -> bytes:
    if headers.has_header(block, HEADER):
        return headers.replace_value(block, HEADER, text)
    return headers.with_headers(block, [(HEADER, text)])


def _parse_counter_sources_header(block: bytes) -> _Sums:
    """Parse the ``Nats-Counter-Sources`` header.

    Invalid values in the ``Nats-Counter-Sources`` header are ignored, because a client can set the header to arbitrary
    text.
    """
    text = headers.get(block, HEADER)
    try:
        found: object = json.loads(text) if text else {}
    except ValueError, RecursionError:
        found = {}
    if not isinstance(found, dict):
        return {}
    return {
        normalize_surrogates(name): {
            normalize_surrogates(subject): value
            for subject, value in sums.items()
            if isinstance(value, str) and counter.is_integer(value)
        }
        for name, sums in found.items()
        if isinstance(sums, dict)
    }


def _encode_counter_sources(sums: _Sums) -> bytes:
    shown = []
    for name in sorted(sums):
        values = ",".join([f"{quote(subject)}:{quote(sums[name][subject])}" for subject in sorted(sums[name])])
        shown.append(f"{quote(name)}:{{{values}}}")
    return f"{{{','.join(shown)}}}".encode()
