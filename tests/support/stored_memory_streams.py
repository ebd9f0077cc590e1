"""Makes servers keep memory streams with one replica on their disks, as releases before 0.5.0 did."""

from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from refjs.core.cluster.disks import group_compaction
from tests.compiled_core import CORE_IS_COMPILED


@contextmanager
def keep_memory_streams_on_disk() -> Iterator[None]:
    """Within the block, no stream leaves the disk."""
    if CORE_IS_COMPILED:
        pytest.skip("the compiled core cannot be patched")
    with patch.object(group_compaction, "_keep_single_replica_in_memory"):
        yield
