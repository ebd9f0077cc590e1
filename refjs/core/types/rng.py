"""The core's only source of randomness: a seeded SplitMix64 generator that the caller passes in.

The core uses SplitMix64 instead of ``random.Random`` because the whole state of SplitMix64 is a single integer. A
generator with such a small state is cheap to copy, snapshot and hash together with the state machine that uses it. The
compiled and interpreted builds generate the same random numbers.
"""

from typing import Final, final

_MASK: Final = (1 << 64) - 1
STEP: Final = 0x9E3779B97F4A7C15
"""The amount added to the generator's state for each generated number."""
FIRST_MIX: Final = 0xBF58476D1CE4E5B9
SECOND_MIX: Final = 0x94D049BB133111EB
ALPHABET: Final = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
"""The base62 alphabet of random tokens."""


@final
class Rng:
    """A deterministic stream of random numbers."""

    __slots__ = ("state",)

    def __init__(self, seed: int) -> None:
        self.state = seed & _MASK

    def next64(self) -> int:
        """Return the next 64 random bits."""
        self.state = (self.state + STEP) & _MASK
        z = self.state
        z = ((z ^ (z >> 30)) * FIRST_MIX) & _MASK
        z = ((z ^ (z >> 27)) * SECOND_MIX) & _MASK
        return z ^ (z >> 31)

    def below(self, bound: int) -> int:
        """Return a random integer in ``[0, bound)``. The bias is below 2**-32 for every bound that the core uses."""
        assert bound > 0
        return (self.next64() * bound) >> 64

    def between(self, low: int, high: int) -> int:
        """Return a random integer in ``[low, high]``."""
        return low + self.below(high - low + 1)

    def token(self, length: int) -> bytes:
        """Return ``length`` random base62 characters, the format of NATS IDs and inboxes."""
        return bytes(ALPHABET[self.below(62)] for _ in range(length))

    def split(self) -> Rng:
        """Return an independent generator, so that one component's random draws do not affect another component's."""
        return Rng(self.next64())

    def fork(self) -> Rng:
        """Return a copy of the generator that produces the same numbers."""
        return Rng(self.state)
