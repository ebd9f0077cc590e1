"""The conformance vectors that need no control over the server, in every layout."""

from collections.abc import Callable
from typing import Final

import pytest

from refjs.conform import corpus
from refjs.conform.check_server import link_factory
from refjs.conform.running.interpreter import Failure, VectorRun
from refjs.conform.running.run import derive_unique_name_prefix
from tests.differential.layouts.deployment import Deployment
from tests.differential.layouts.pool import Servers
from tests.released_server import followed

ENTRIES: Final = [entry for entry in corpus.load_vectors() if entry.vector.required_server_control is None]


def _failures(deployment: Deployment, entry: corpus.Entry) -> list[Failure]:
    link = link_factory(deployment.url)()
    run = VectorRun(link, {"u": derive_unique_name_prefix(entry.path)})
    try:
        run.run(entry.vector)
    finally:
        link.close_all()
    return run.failures


@pytest.mark.layouts("cluster", "replicated", "operator", "callout", "leaf")
@pytest.mark.parametrize("entry", ENTRIES, ids=lambda entry: entry.path)
def test_refjs_meets_every_vector_expectation_that_nats_server_meets(
    servers: Servers, entry: corpus.Entry, record_property: Callable[[str, object], None]
) -> None:
    """refjs meets every expectation of a vector that nats-server meets in the same layout."""
    release = followed().release
    if reason := corpus.reason_to_skip(
        entry.vector, corpus.Profile(release, release, frozenset(entry.vector.features))
    ):
        pytest.skip(reason)
    with servers.pair(reuse=True) as (real, ours):
        failures = _failures(ours, entry)
        expected = _failures(real, entry) if failures else []
    record_property("unmet by nats-server", len(expected))
    unmet = {(failure.location, failure.expected) for failure in expected}
    assert [failure for failure in failures if (failure.location, failure.expected) not in unmet] == []
