"""The earlier releases of nats-server from which users move their data."""

import os
from pathlib import Path
from typing import Final

import pytest

from refjs.core.types.release_behaviour import DEFAULT
from refjs.testing.peer import built_nats_server
from tools.released_binaries import fetch

BACKUP_RELEASES: Final = ("2.10.25", "2.11.8", "2.12.8", "2.14.6", DEFAULT.release)
"""One release for each version of the files in a backup."""


def find_release(release: str) -> Path:
    """Return a release's binary, which is downloaded once. Without it, skip the test, or fail it in ``.ci/run``."""
    binary = fetch(built_nats_server().with_name("releases"), [release]).get(release)
    if binary is None:
        give_up = pytest.fail if os.environ.get("REFJS_REQUIRE_TOOLS") else pytest.skip
        give_up(f"nats-server {release} could not be downloaded")
    return binary
