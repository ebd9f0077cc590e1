"""``python -m tools.prebuild``: build the programs of ``make test-more`` and ``make interop`` in advance.

CI runs this at a low priority while other tests wait for servers. Those tests then find their builds cached.
"""

from contextlib import suppress
from functools import partial

import pytest

from refjs.support.release_names import NEWEST
from sim.nats_server.builder import BuildError, build_server
from tests.support import toolchains


def main() -> None:
    """Build every program whose toolchain is installed."""
    with suppress(BuildError):
        for release in (NEWEST, "2.12.1", "2.10.22"):
            build_server(release)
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
