"""The CRC-32 of a record's data. zlib-ng, which the server installs, computes it five times as fast as zlib."""

from collections.abc import Callable
from importlib import import_module
from importlib.util import find_spec
from typing import Final

_LIBRARY: Final = "zlib_ng.zlib_ng" if find_spec("zlib_ng") else "zlib"
compute_crc32: Final[Callable[[bytes], int]] = import_module(_LIBRARY).crc32
