"""``python -m tools.prebuild``: build the programs of ``make interop`` in advance.

CI runs this at a low priority while other tests wait for servers. The interop tests then find their builds cached.
With ``--wheel FOLDER``, the command builds the wheel for ``make package-check`` and ``make compiled`` instead.
"""

from __future__ import annotations

import argparse
import tempfile
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest

from tests.release.package.test_install import build_wheel, copy_repository
from tests.support import toolchains


def main() -> None:
    """Build the wheel, or every program whose toolchain is installed."""
    parser = argparse.ArgumentParser(prog="python -m tools.prebuild")
    parser.add_argument("--wheel", type=Path, metavar="FOLDER", help="build the wheel into this folder")
    folder = parser.parse_args().wheel
    if folder is not None:
        with tempfile.TemporaryDirectory() as copy:
            build_wheel(copy_repository(Path(copy)), folder.resolve(), "gcc")
        return
    clients = [partial(toolchains.program, language) for language in toolchains.LANGUAGES]
    for build in (
        *clients,
        toolchains.nats_command,
        toolchains.actionlint,
        toolchains.prometheus_exporter,
        toolchains.chromium,
    ):
        with suppress(pytest.skip.Exception):
            build()


if __name__ == "__main__":
    main()
