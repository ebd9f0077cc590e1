"""Fetches the monitoring pages of refjs and nats-server."""

import json
import urllib.request
from typing import Any
from urllib.error import HTTPError

import pytest

from refjs.testing.peer import RealServer, RefjsServer, ServerProcess

KINDS = [
    pytest.param(RefjsServer, id="refjs"),
    pytest.param(RealServer, id="nats-server", marks=pytest.mark.peer("2.15.4")),
]


def fetch_page(server: ServerProcess, path: str) -> tuple[int, Any]:
    """Return the status code and the JSON body of a monitoring page."""
    try:
        with urllib.request.urlopen(f"{server.monitor_url}/{path}", timeout=5) as response:
            return response.status, json.load(response)
    except HTTPError as error:
        with error:
            return error.code, json.load(error)
