"""The administrator records a retried request as failed only if no attempt can have taken effect."""

from unittest.mock import Mock

import pytest

from refjs.core.errors import table
from refjs.core.wire.client import MsgReceived
from sim.clients.administrator import Administrator
from sim.histories.records import Outcome


@pytest.mark.req("CLU-RD-006")
@pytest.mark.parametrize(
    ("first", "outcome"),
    [
        (table.CLUSTER_NOT_AVAIL, Outcome.UNKNOWN),
        (table.NOT_ENABLED_FOR_ACCOUNT, Outcome.UNKNOWN),
        (table.INSUFFICIENT_RESOURCES, Outcome.FAIL),
    ],
)
def test_refused_retry_has_an_unknown_outcome_after_an_indefinite_error(
    first: table.ApiError, outcome: Outcome
) -> None:
    """One server reports that it is unavailable while another deletes the message, so the retry finds no message."""
    errors = iter((first, table.NO_MESSAGE_FOUND))
    app = Mock(epoch_ns=0, world=Mock(now=0, after=lambda _, action: action()))
    app.create_session().request = lambda _subject, _body, done, **_: done(
        MsgReceived(b"inbox", b"1", b"", 0, b'{"error":%b}' % next(errors).to_json().encode())
    )

    Administrator(app, "admin").request_with_retries("$JS.API.STREAM.MSG.DELETE.S", b'{"seq":1}', Mock())

    assert [(each.args[2], each.kwargs["attempts"]) for each in app.history.complete.mock_calls] == [(outcome, 2)]
