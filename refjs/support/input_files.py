"""Reads a file that a user has named, which may be a pipe, or endless like ``/dev/zero``."""

import errno
import json
import os
import stat
from typing import Final

DOCUMENT_MAX: Final = 64 << 20
"""The limit for a file that a person writes, such as a plan, a trace or a certificate."""
RECORDS_MAX: Final = 2 << 30
"""The limit for a file that a run writes, such as a history."""
PIPE_MAX: Final = 384 << 20
"""The limit for an input that has no size, and so must be held in memory to find out that it is too large."""
_CHUNK: Final = 1 << 20


class FileTooLargeError(OSError):
    """A file exceeds its limit. ``strerror`` names the limit."""


def read_input_file(path: str | os.PathLike[str], limit: int = DOCUMENT_MAX) -> bytes:
    """Return the content of a file. Raise ``OSError``, which is a ``FileTooLargeError`` above ``limit`` bytes."""
    with open(path, "rb") as file:  # noqa: PTH123 - ``Path`` would alter the name in errors
        status = os.fstat(file.fileno())
        limit = limit if stat.S_ISREG(status.st_mode) else min(limit, PIPE_MAX)
        chunks: list[bytes] = []
        size = 0
        try:
            while max(size, status.st_size) <= limit:
                chunks.append(file.read(max(_CHUNK, status.st_size - size)))
                if not chunks[-1]:
                    return b"".join(chunks[:-1])
                size += len(chunks[-1])
        except MemoryError:
            chunks.clear()
            raise FileTooLargeError(errno.EFBIG, "the file does not fit into memory", os.fspath(path)) from None
    raise FileTooLargeError(errno.EFBIG, f"the file is larger than the limit of {limit >> 20} MiB", os.fspath(path))


def read_text_file(path: str | os.PathLike[str], limit: int = DOCUMENT_MAX, *, errors: str = "strict") -> str:
    """Return the text of a file in UTF-8, UTF-16 or UTF-32. Raise ``OSError`` as above, and for any other encoding.

    Pass ``errors="replace"`` if only ASCII is taken from the text, so that a comment may have any encoding.
    """
    data = read_input_file(path, limit)
    try:
        return data.decode(json.detect_encoding(data), errors)
    except UnicodeDecodeError as error:
        problem = f"the file is not valid {error.encoding.upper()} at byte {error.start:,}; save it as UTF-8"
        raise OSError(errno.EILSEQ, problem, os.fspath(path)) from None


def check_input_file(path: str) -> None:
    """Raise ``OSError`` for a file that is too large for a library to read without a limit. A pipe stays unread."""
    if not stat.S_ISFIFO(os.stat(path).st_mode):  # noqa: PTH116 - ``Path`` would alter the name in errors
        read_input_file(path)
