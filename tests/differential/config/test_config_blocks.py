"""Every configuration key accepts and rejects the same values as in nats-server, with the same messages."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from refjs.configuration.values import ConfigError
from refjs.server.settings.check import check
from refjs.server.settings.top import read_config
from refjs.testing.peer import RealServer, ServerNotReadyError
from tests.differential.config.conf_checker import real_verdict
from tests.differential.config.verdicts import our_verdict
from tests.support.conf_blocks import BLOCKS, MORE, VALUES

pytestmark = pytest.mark.peer

_POINTERS: Final = re.compile(r"map\[(?!string\])[^\]]+\]|\[0x[^\]]*\]|(?<=')\[%!s.*\](?=')")
_FORMATTED: Final = re.compile(r"%![sq]\([a-z0-9]+=(.*?)\)")
_ANYWHERE: Final = re.compile(
    r"^t\.conf:\d+:\d+: (?=Nkey users|User entry|Not a valid public nkey for a user|Authorization callouts"
    r"|Missing weight|Latency subject|Not a valid public nkey for an account|Duplicate (?:user|nkey|'store_dir'))",
    re.MULTILINE,
)
"""Errors for which nats-server reports the location of an arbitrary field of the block."""


def shown(verdict: str) -> set[str]:
    """Return the errors without the parts that vary between runs: memory addresses and arbitrary field locations.

    The text of a panic, which nats-server sometimes adds, is not compared.
    """
    verdict = _POINTERS.sub(lambda found: "[...]" if found[0].startswith("[") else "map[...]", verdict)
    verdict = _ANYWHERE.sub("", _FORMATTED.sub(r"\1", verdict))
    verdict = verdict.replace("to be a boolean or 'optional'", "to be a boolean")  # since 2.15.3
    verdict = re.sub(r"(?<=for an account: )[^\"].*", "...", verdict)
    verdict = re.sub(r"(?<=is not a valid seed: ).*", "...", verdict)  # refjs does not quote a secret.
    return {line for line in verdict.split("\n") if line and "runtime error" not in line}


def texts(frame: str) -> Iterator[str]:
    """Yield every configuration that a frame of ``BLOCKS``, or a key of ``MORE``, stands for."""
    if frame in BLOCKS:
        for key in BLOCKS[frame].split():
            yield from (frame.format(f"{key}: {value}") + "\n" for value in VALUES)
    else:
        yield from (f"{frame}: {value}\n" for value in MORE[frame])


@pytest.mark.req("CFG-GRM-006", "CFG-GRM-007", "CFG-GRM-008", "CFG-GRM-009", "CFG-TOP-001", "CFG-TOP-002")
@pytest.mark.req("CFG-TOP-003", "CFG-TOP-004", "CFG-TOP-005", "CFG-TOP-006", "CFG-TOP-007", "CFG-TOP-008")
@pytest.mark.req("CFG-TOP-009", "CFG-TOP-010", "CFG-JS-001", "CFG-JS-002", "CFG-JS-003", "CFG-CLS-001")
@pytest.mark.req("CFG-LEAF-001", "CFG-WS-001")
@pytest.mark.parametrize("frame", [*BLOCKS, *MORE])
@pytest.mark.peer("2.15.4")  # This release has new keys and values.
def test_every_key_accepts_the_same_values_as_nats_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, frame: str
) -> None:
    """Both servers accept each value or reject it with the same message, unless refjs reports it as unsupported."""
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "t.conf"
    for text in texts(frame):
        path.write_text(text)
        ours = our_verdict(path, together=True)
        if "is not supported by refjs" not in ours:
            real = shown(real_verdict(path))
            assert shown(ours) == real or shown(our_verdict(path)) == real, text


def test_repeated_store_dir_is_reported_at_one_of_its_locations(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """nats-server reads the keys in random order, so either location is correct."""
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "t.conf"
    path.write_text("jetstream: {store_dir: a}\nstore_dir: b\n")
    correct = {f"t.conf:{location}: Duplicate 'store_dir' configuration" for location in ("1:12", "2:1")}
    assert {our_verdict(path).strip(), real_verdict(path)} <= correct


MISFITS: Final = [
    "max_payload: 100, max_pending: 10",
    "no_auth_user: zz",
    "no_auth_user: zz\nauthorization {users: [{user: a}]}",
    'lame_duck_duration: "30s"\nlame_duck_grace_period: "40s"',
    "system_account: NOPE",
    "websocket {port: -1}",
    "websocket {port: -1, no_tls: true, no_auth_user: q}",
    'websocket {port: -1, no_tls: true, allowed_origins: ["x y"]}',
    "websocket {port: -1, no_tls: true, jwt_cookie: a}",
    'jetstream {domain: "a.b"}',
    'leafnodes {remotes: [{url: "nats://127.0.0.1:1", account: X}]}',
    'leafnodes {remotes: [{urls: ["ws://127.0.0.1:1", "nats://127.0.0.1:2"]}]}',
    "leafnodes {port: -1, authorization {users: [{user: a, account: NOPE}]}}",
    "leafnodes {compression: foo, port: -1}",
    "default_sentinel: x",
    "default_js_domain { A: b }",
    'jetstream: enabled, cluster {name: C, port: -1, routes: ["nats://127.0.0.1:1"]}',
    'jetstream: enabled, server_name: A, cluster {port: -1, routes: ["nats://127.0.0.1:1"]}',
]


@pytest.mark.req("CFG-CLI-003", "CFG-TOP-002", "CFG-TOP-008", "CFG-WS-001", "CFG-JS-002", "CFG-JS-006", "CFG-LEAF-001")
@pytest.mark.parametrize("text", MISFITS)
def test_conflicting_settings_fail_startup_like_nats_server(tmp_path: Path, text: str) -> None:
    """Settings that are valid separately but conflict with each other are rejected at startup."""
    path = tmp_path / "t.conf"
    path.write_text(text)
    digest = read_config(str(path)).config_digest
    with pytest.raises(ServerNotReadyError) as refused, RealServer(config=text, jetstream=False):
        pass
    with pytest.raises(ConfigError) as ours:
        check(read_config(str(path)))
    assert f"nats-server: {ours.value}" in str(refused.value)
    assert real_verdict(path) in (digest, str(ours.value))  # Since 2.15.3, -t reports the conflict too.
