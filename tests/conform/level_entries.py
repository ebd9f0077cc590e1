"""The tests of the conformance suite, for the checks of feature levels."""

from typing import Final

from refjs.conform import corpus

ENTRIES: Final = {entry.path: entry for entry in corpus.load_vectors()}
