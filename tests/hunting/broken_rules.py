"""The patches of ``broken_rules.yaml``: one hundred builds of refjs that each break one rule of JetStream."""

from pathlib import Path
from typing import Final

from tools.mutants.patch import read_patches

FILE: Final = Path(__file__).with_suffix(".yaml")
BROKEN: Final = read_patches(FILE)
