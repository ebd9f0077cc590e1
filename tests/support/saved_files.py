"""The ways in which people save a text: other encodings, other line endings and blank lines."""

from collections.abc import Iterator


def ways_to_save(text: str) -> Iterator[tuple[str, bytes]]:
    """Yield a name and the saved bytes for each equivalent way to save ``text``."""
    yield "a byte-order mark", text.encode("utf-8-sig")
    for encoding in ("utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le", "utf-32-be"):
        yield encoding, text.encode(encoding)
    yield "CRLF", text.replace("\n", "\r\n").encode()
    yield "CRLF in UTF-16", text.replace("\n", "\r\n").encode("utf-16")
    yield "blank lines", f"\n{text}\n  \n\n".encode()
    yield "no last newline", text.rstrip("\n").encode()
