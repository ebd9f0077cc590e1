"""``python -m tools.prebuild``: build the programs of ``make interop`` in advance.

CI runs this at a low priority while other tests wait for servers. The interop tests then find their builds cached.
"""

from contextlib import suppress
from functools import partial

import pytest

from tests.support import toolchains


def main() -> None:
    """Build every program whose toolchain is installed."""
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
