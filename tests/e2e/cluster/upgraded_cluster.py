"""Asks a cluster of real processes for its state, and moves its leaders."""

import asyncio
import json
import time
import urllib.error
import urllib.request
from contextlib import suppress
from typing import Any

from nats.aio.client import Client
from nats.errors import Error

from refjs.testing.peer import ServerProcess
from tests.support.cluster_load import TIMEOUT

Json = Any


async def api(client: Client, endpoint: str, body: Json = None, *, done_if: int = 0) -> Json:
    """Repeat an API request until it succeeds, or fails with the error code ``done_if``."""
    payload, deadline = b"" if body is None else json.dumps(body).encode(), time.monotonic() + TIMEOUT
    while True:
        answer: Json = {"error": {}}
        with suppress(Error):
            answer = json.loads((await client.request(f"$JS.API.{endpoint}", payload, timeout=3)).data)
        if "error" not in answer or answer["error"].get("err_code") == done_if:
            return answer
        assert time.monotonic() < deadline, f"{endpoint}: {answer}"
        await asyncio.sleep(0.05)


async def lead(client: Client, stream: str, name: str) -> Json:
    """Make the server ``name`` the leader of a stream, and return the stream info that it gives."""
    deadline, wish = time.monotonic() + TIMEOUT, json.dumps({"placement": {"preferred": name}}).encode()
    while (info := await api(client, f"STREAM.INFO.{stream}"))["cluster"].get("leader") != name:
        assert time.monotonic() < deadline, f"{name} does not become the leader of {stream}"
        with suppress(Error):
            await client.request(f"$JS.API.STREAM.LEADER.STEPDOWN.{stream}", wish, timeout=3)
        await asyncio.sleep(0.05)
    return info


def is_healthy(server: ServerProcess) -> bool:
    try:
        with urllib.request.urlopen(f"{server.monitor_url}/healthz", timeout=5):
            return True
    except urllib.error.HTTPError as error:
        error.close()
        return False
    except OSError:
        return False
