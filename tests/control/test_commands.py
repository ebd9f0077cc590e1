"""Every command that a test server suggests names that server and the account, whatever context is selected."""

import asyncio
import json
import os
import re
import shlex

import nats
import pytest

from refjs.configuration.parser import parse_text
from refjs.control import LocalHub
from refjs.server.settings.top import read_config

_TWO_ACCOUNTS = """
accounts {
    A { jetstream: true, users: [{ user: a, password: secret }] }
    B { jetstream: true, users: [{ user: b, password: secret }] }
}
no_auth_user: b
"""


async def fill_queue(url: str, login: dict[str, str]) -> None:
    """Create an interest stream that is full, with a consumer that is blocked and one that nobody reads."""
    client = await nats.connect(url, **login)  # type: ignore[arg-type]
    js = client.jetstream(timeout=60)
    await js.add_stream(name="S", retention="interest", max_msgs=3, discard="new")
    await js.add_consumer("S", durable_name="idle")
    await js.add_consumer("S", durable_name="blocked", max_ack_pending=1)
    for _ in range(3):
        await js.publish("S")
    await (await js.pull_subscribe_bind("blocked", "S")).fetch(1, timeout=60)
    await client.close()


@pytest.mark.parametrize(
    ("config", "login", "flags"),
    [
        ("", {}, ""),
        ("authorization { token: secret }", {"token": "secret"}, ' --token="${NATS_TOKEN:?}"'),
        (_TWO_ACCOUNTS, {}, ""),
        (_TWO_ACCOUNTS, {"user": "a", "password": "secret"}, ' --user=a --password="${NATS_PASSWORD:?}"'),
    ],
)
def test_every_suggested_command_names_its_test_server(config: str, login: dict[str, str], flags: str) -> None:
    """Without the login, a command would reach the stream of the same name in the account of ``no_auth_user``."""
    with LocalHub(read_config(os.devnull, parsed=parse_text(config, "server.conf", {}))) as hub:
        server = hub.create(frozen=True)
        asyncio.run(fill_queue(server.url, login))
        server.advance("10m", wait="1ms")
        replies = [server.call("problems"), server.call("overview", stream="S"), server.call("explain", stream="S")]
        replies += [server.call("explain", consumer=name) for name in ("idle", "blocked")]

    commands = [json.loads(each) for each in re.findall(r'"command": ("(?:[^"\\]|\\.)+")', json.dumps(replies))]
    start = f"nats --no-context {shlex.quote(f'--server={server.url}')}{flags} "
    assert any("consumer rm S idle" in each for each in commands)
    assert [each for each in commands if not re.match(f"{re.escape(start)}(stream|consumer) ", each)] == []
