"""The steps of docs/run-the-server/migrate.md move an account between nats-server and refjs, in both directions."""

import json
import re
import subprocess
from hashlib import sha256
from pathlib import Path
from random import Random
from typing import Final

import pytest

from refjs.testing.peer import RealServer, RefjsServer, ServerNotReadyError, ServerProcess
from tests.interop.nats_output import ask
from tests.support.earlier_servers import find_release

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
    "kv put CONF size large",
    "kv purge CONF size --force",
    "object add FILES --compress",
    "object put FILES HOME/object --name=old --no-progress",
    "object put FILES HOME/object --name=report --no-progress",
    "object rm FILES old --force",
)


def _run(server: ServerProcess, line: str, home: Path) -> str:
    code, text = ask(server, "ann", line.replace("HOME", str(home)), home)
    assert code == 0, f"{line}: {text}"
    return text


def _contents(server: ServerProcess, home: Path) -> dict[str, object]:
    """Return the streams, some messages and the consumer's progress."""

    def api(endpoint: str, body: str = "{}") -> dict[str, object]:
        return dict(json.loads(_run(server, f"request $JS.API.{endpoint} {body} --raw", home)))

    streams = api("STREAM.LIST")["streams"]
    assert isinstance(streams, list)
    consumer = api("CONSUMER.INFO.ORDERS.worker")
    _run(server, "object get FILES report --output=HOME/fetched --force --no-progress", home)
    for each in streams:
        if each["config"]["name"] == "OBJ_FILES":
            del each["state"]["consumer_count"]  # Each download leaves an ephemeral consumer.
    return {
        **{each["config"]["name"]: (_chosen_settings(each["config"]), each["state"]) for each in streams},
        "order": api("STREAM.MSG.GET.ORDERS", '{"seq":20}')["message"],
        "colour": _run(server, "kv get CONF colour --raw", home),
        "object": sha256((home / "fetched").read_bytes()).hexdigest(),
        "consumer": [_chosen_settings(consumer["config"]), consumer["num_pending"], consumer["num_ack_pending"]],
    }


def _chosen_settings(config: object) -> dict[str, object]:
    """Return a configuration without the server's own metadata and the unset fields, which differ between releases."""
    assert isinstance(config, dict)
    metadata = {key: value for key, value in config.get("metadata", {}).items() if not key.startswith("_nats.")}
    return {key: value for key, value in (config | {"metadata": metadata}).items() if value}


def _follow_guide(step: int, folder: str) -> str:
    """Return the guide's command for the backup (0) or for the restore (1)."""
    command: str = re.findall(r"^nats (backup .*)$", _GUIDE.read_text(), re.MULTILINE)[step]
    return command.replace("./backup", f"HOME/{folder}")


def _fill_and_back_up(server: ServerProcess, home: Path) -> dict[str, object]:
    """Create the account's data, make the backup ``there``, and return the contents."""
    (home / "object").write_bytes(Random(1).randbytes(700_000))
    for line in _FILL:
        _run(server, line, home)
    contents = _contents(server, home)
    assert len(contents) == 8
    _run(server, _follow_guide(0, "there"), home)
    clean_up = re.findall(r"^find .*$", _GUIDE.read_text(), re.MULTILINE)[0]
    subprocess.run(clean_up.replace("./backup", "./there").split(), cwd=home, check=True)
    return contents


@pytest.mark.req("STR-SNAP-006")
@pytest.mark.parametrize("release", ["2.10.25", "2.12.8"])
def test_account_migrates_from_an_earlier_release(release: str, tmp_path: Path) -> None:
    """Everything but the memory stream arrives unchanged, and the way back fails as the guide says."""
    with RealServer(binary=find_release(release), config=_CONFIG) as server:
        expected = _fill_and_back_up(server, tmp_path)
    del expected["CACHE"]
    with RefjsServer(config=_CONFIG) as server:
        _run(server, _follow_guide(1, "there"), tmp_path)
        assert _contents(server, tmp_path) == expected
        _run(server, _follow_guide(0, "back"), tmp_path)
    with RealServer(binary=find_release(release), config=_CONFIG) as server:
        code, text = ask(server, "ann", f"backup restore stream {tmp_path}/back/ORDERS", tmp_path)
        assert code != 0
        assert "invalid tar header" in text


@pytest.mark.req("CFG-JS-010", "CFG-JS-011")
def test_account_migrates_to_refjs_and_back_unchanged(tmp_path: Path) -> None:
    """Streams, buckets and consumers arrive unchanged, and starting the wrong server on a store loses nothing."""
    theirs, ours = tmp_path / "nats-server", tmp_path / "refjs"
    with RealServer(config=_CONFIG, store_dir=theirs) as server:
        expected = _fill_and_back_up(server, tmp_path)
    refusal = (
        r'exit code 1\):\n(?s:.*)\[FTL\].* 3 streams of nats-server \("shop-eu > KV_CONF", "shop-eu > OBJ_FILES", '
    )
    with pytest.raises(ServerNotReadyError, match=refusal), RefjsServer(config=_CONFIG, store_dir=theirs):
        pass
    with RefjsServer(config=_CONFIG, store_dir=ours) as server:
        _run(server, _follow_guide(1, "there"), tmp_path)
        assert _contents(server, tmp_path) == expected
        _run(server, _follow_guide(0, "back"), tmp_path)
    with RealServer(config=_CONFIG) as server:
        _run(server, _follow_guide(1, "back"), tmp_path)
        assert _contents(server, tmp_path) == expected
    with RealServer(config=_CONFIG, store_dir=ours):
        pass
    del expected["CACHE"]
    with RefjsServer(config=_CONFIG, store_dir=ours) as server:
        assert _contents(server, tmp_path) == expected
