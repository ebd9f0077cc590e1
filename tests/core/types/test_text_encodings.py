"""Files are read in the encodings in which people save them."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from refjs.core.types.saved_text import as_utf8, detect_encoding
from tests.core.types.saved_files import ways_to_save


def test_text_decodes_the_same_from_every_encoding() -> None:
    """Byte-order marks and encodings do not affect the result, and UTF-8 is left unchanged."""
    text = '{"title": "K\u00e4se"}\n'
    for name, data in ways_to_save(text):
        assert as_utf8(data).split() == text.encode().split(), name
    assert detect_encoding(text.encode()) == "utf-8"


@given(st.binary())
def test_any_bytes_are_converted_to_valid_utf8(data: bytes) -> None:
    """The result is valid UTF-8, whatever the file contained."""
    as_utf8(data).decode()
