"""The stores that released versions wrote."""

from pathlib import Path
from typing import Final

from refjs.core.types.units import SECOND

VERSIONS: Final = sorted(Path(__file__).parent.glob("version_*"), key=lambda each: int(each.name.partition("_")[2]))
SAMPLES: Final = [home for version in VERSIONS for home in sorted(version.iterdir())]
LATER: Final = 60 * SECOND
"""Writing the samples took a few seconds of virtual time."""
