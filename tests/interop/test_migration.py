"""The steps of docs/run-the-server/migrate.md move an account between nats-server and refjs, in both directions."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Final

import pytest

from refjs.testing.peer import RealServer, RefjsServer, ServerNotReadyError, ServerProcess
from tests.interop.test_nats_command import ask

pytestmark = [pytest.mark.interop, pytest.mark.peer("2.15.4")]

_CONFIG: Final = "accounts { shop-eu { jetstream: enabled, users: [{user: ann, password: plain}] } }"
_GUIDE: Final = Path(__file__).parents[2] / "docs" / "run-the-server" / "migrate.md"
_FILL: Final = (
    "stream add ORDERS --subjects=orders.> --defaults",
    "stream add CACHE --subjects=cache --storage=memory --defaults",
    "consumer add ORDERS worker --pull --wait=1h --defaults",
    "pub orders.new order-{{Count}} --count=20 --jetstream --header=Shop:north",
    "pub cache warm --jetstream",
    "consumer next ORDERS worker --count=3",
    "consumer next ORDERS worker --no-ack",
    "stream rmm ORDERS 7 --force",
    "kv add CONF --history=3",
    "kv put CONF colour red",
    "kv put CONF colour green",
)


def _run(server: ServerProcess, line: str, home: Path) -> str:
    code, text = ask(server, "ann", line, home)
    assert code == 0, f"{line}: {text}"
    return text


def _contents(server: ServerProcess, home: Path) -> dict[str, object]:
    """Return the streams, some messages and the consumer's progress."""

    def api(endpoint: str, body: str = "{}") -> dict[str, object]:
        return dict(json.loads(_run(server, f"request $JS.API.{endpoint} {body} --raw", home)))

    streams = api("STREAM.LIST")["streams"]
    assert isinstance(streams, list)
    consumer = api("CONSUMER.INFO.ORDERS.worker")
    return {
        **{each["config"]["name"]: (each["config"], each["state"]) for each in streams},
        "order": api("STREAM.MSG.GET.ORDERS", '{"seq":20}')["message"],
        "colour": _run(server, "kv get CONF colour --raw", home),
        "consumer": [consumer[field] for field in ("config", "num_pending", "num_ack_pending")],
    }


@pytest.mark.req("CFG-JS-010", "CFG-JS-011")
def test_account_migrates_to_refjs_and_back_unchanged(tmp_path: Path) -> None:
    """Streams, buckets and consumers arrive unchanged, and starting the wrong server on a store loses nothing."""
    backup, restore = (
        re.findall(rf"^nats (account {verb}.*)$", _GUIDE.read_text(), re.MULTILINE)[0] for verb in ("backup", "restore")
    )
    theirs, ours = tmp_path / "nats-server", tmp_path / "refjs"
    with RealServer(config=_CONFIG, store_dir=theirs) as server:
        for line in _FILL:
            _run(server, line, tmp_path)
        expected = _contents(server, tmp_path)
        assert len(expected) == 6
        _run(server, backup.replace("./backup", str(tmp_path / "there")), tmp_path)
    refusal = r'exit code 1\):\n(?s:.*)\[FTL\].* 2 streams of nats-server \("shop-eu > KV_CONF", "shop-eu > ORDERS"\)'
    with pytest.raises(ServerNotReadyError, match=refusal), RefjsServer(config=_CONFIG, store_dir=theirs):
        pass
    with RefjsServer(config=_CONFIG, store_dir=ours) as server:
        _run(server, restore.replace("./backup", str(tmp_path / "there")), tmp_path)
        assert _contents(server, tmp_path) == expected
        _run(server, backup.replace("./backup", str(tmp_path / "back")), tmp_path)
    with RealServer(config=_CONFIG) as server:
        _run(server, restore.replace("./backup", str(tmp_path / "back")), tmp_path)
        assert _contents(server, tmp_path) == expected
    with RealServer(config=_CONFIG, store_dir=ours):
        pass
    del expected["CACHE"]
    with RefjsServer(config=_CONFIG, store_dir=ours) as server:
        assert _contents(server, tmp_path) == expected
