"""Limits on how far a stream's sequence may jump, so that it never overflows its 64 bits on disk or on the wire."""

from typing import Final

from refjs.core.types.units import Seq

LAST_START: Final[Seq] = 1 << 63
"""The highest sequence to which a configuration or a purge may advance a stream."""

LAST_COPIED: Final[Seq] = LAST_START + (1 << 62)
"""The highest sequence that a stream accepts from an origin stream or from a backup.

``LAST_COPIED`` is higher than ``LAST_START``, so that a stream that began at the highest allowed sequence can still be
mirrored or restored.
"""

START_TOO_FAR: Final = f"a first sequence above {LAST_START} is not supported by refjs"
COPIED_TOO_FAR: Final = f"a sequence above {LAST_COPIED} is not supported by refjs"
