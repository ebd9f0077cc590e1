"""The parts of a subject transform's destination, with one part for each destination token (STR-TRF-002).

Each part precomputes the positions of the source tokens that it needs, so only ``render_tokens`` runs for each message.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import Final, final

from refjs.core.types.rng import Rng

_UINT32: Final = (1 << 32) - 1
_FNV_OFFSET: Final = 0x811C9DC5
_FNV_PRIME: Final = 0x01000193


def fnv1a(data: bytes) -> int:
    """Return the 32-bit FNV-1a hash of ``data``, which is used to choose a partition (STR-TRF-002)."""
    value = _FNV_OFFSET
    for byte in data:
        value = (value ^ byte) * _FNV_PRIME & _UINT32
    return value


class Part(ABC):
    """One token of a transform's destination."""

    __slots__ = ()

    @abstractmethod
    def render_tokens(self, tokens: Sequence[bytes], rng: Rng) -> bytes:
        """Return this part of the transformed subject, given the ``tokens`` of the original subject."""


@final
class Literal(Part):
    """A destination token that is copied unchanged."""

    __slots__ = ("text",)

    def __init__(self, text: bytes) -> None:
        self.text = text

    def render_tokens(self, tokens: Sequence[bytes], rng: Rng) -> bytes:
        return self.text


@final
class Wildcard(Part):
    """``{{wildcard(i)}}`` or ``$i``, which yields the token matched by the i-th wildcard of the source."""

    __slots__ = ("position",)

    def __init__(self, position: int) -> None:
        self.position = position

    def render_tokens(self, tokens: Sequence[bytes], rng: Rng) -> bytes:
        return tokens[self.position]


@final
class Rest(Part):
    """A final ``>``, which yields all source tokens from position ``start`` onward."""

    __slots__ = ("start",)

    def __init__(self, start: int) -> None:
        self.start = start

    def render_tokens(self, tokens: Sequence[bytes], rng: Rng) -> bytes:
        return b".".join(tokens[self.start :])


@final
class Partition(Part):
    """``{{partition(n, i, ...)}}``, which hashes the chosen tokens, or the whole subject, into n partitions."""

    __slots__ = ("count", "positions")

    def __init__(self, count: int, positions: Sequence[int]) -> None:
        self.count = count & _UINT32
        self.positions = list(positions)

    def render_tokens(self, tokens: Sequence[bytes], rng: Rng) -> bytes:
        if self.count == 0:
            return b"0"
        key = b"".join([tokens[position] for position in self.positions]) if self.positions else b".".join(tokens)
        return b"%d" % (fnv1a(key) % self.count)


@final
class Random(Part):
    """``{{random(n)}}``, which yields a random number below n."""

    __slots__ = ("bound",)

    def __init__(self, bound: int) -> None:
        self.bound = bound

    def render_tokens(self, tokens: Sequence[bytes], rng: Rng) -> bytes:
        return b"%d" % (rng.below(self.bound) if self.bound else 0)


@final
class Split(Part):
    """``{{split(i, d)}}``, which splits a token at the delimiter d and drops empty pieces (STR-TRF-006)."""

    __slots__ = ("delimiter", "position")

    def __init__(self, position: int, delimiter: bytes) -> None:
        self.position = position
        self.delimiter = delimiter

    def render_tokens(self, tokens: Sequence[bytes], rng: Rng) -> bytes:
        token = tokens[self.position]
        pieces = token.split(self.delimiter) if self.delimiter else _split_characters(token)
        return b".".join([piece for piece in pieces if piece])


type Cutter = Callable[[bytes, int], bytes]
"""A function that cuts a token at a position strictly inside the token."""


@final
class Cut(Part):
    """A mapping function that splits or truncates a subject token at a given number of bytes.

    If the number of bytes is out of range, the token is left unchanged (STR-TRF-003).
    """

    __slots__ = ("cutter", "position", "size")

    def __init__(self, cutter: Cutter, position: int, size: int) -> None:
        self.cutter = cutter
        self.position = position
        self.size = size

    def render_tokens(self, tokens: Sequence[bytes], rng: Rng) -> bytes:
        token = tokens[self.position]
        return self.cutter(token, self.size) if 0 < self.size < len(token) else token


def _split_characters(token: bytes) -> list[bytes]:
    return [character.encode("utf-8", "surrogateescape") for character in token.decode("utf-8", "surrogateescape")]


def take_left_bytes(token: bytes, size: int) -> bytes:
    """Return the first ``size`` bytes of ``token``."""
    return token[:size]


def take_right_bytes(token: bytes, size: int) -> bytes:
    """Return the last ``size`` bytes of ``token``."""
    return token[len(token) - size :]


def split_from_left(token: bytes, size: int) -> bytes:
    """Split ``token`` into two tokens, the first of which is ``size`` bytes long."""
    return token[:size] + b"." + token[size:]


def split_from_right(token: bytes, size: int) -> bytes:
    """Split ``token`` into two tokens, the second of which is ``size`` bytes long."""
    return split_from_left(token, len(token) - size)


def slice_from_left(token: bytes, size: int) -> bytes:
    """Slice ``token`` into tokens of ``size`` bytes, with any remainder in the last token."""
    return b".".join([token[start : start + size] for start in range(0, len(token), size)])


def slice_from_right(token: bytes, size: int) -> bytes:
    """Slice ``token`` into tokens of ``size`` bytes, with any remainder in the first token."""
    first = len(token) % size
    slices = slice_from_left(token[first:], size)
    return token[:first] + b"." + slices if first else slices
