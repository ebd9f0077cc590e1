"""Every key of a configuration takes and refuses the same values, in the same words, as with the released server."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from refjs.server.conf.values import ConfigError
from refjs.server.settings.check import check
from refjs.server.settings.top import read_config
from refjs.server.settings.unsupported import refusal
from refjs.testing.peer import RealServer, ServerNotReadyError
from tests.differential.config.conf_checker import real_verdict
from tests.support.conf_blocks import BLOCKS, MORE, VALUES

pytestmark = pytest.mark.peer

_POINTERS: Final = re.compile(r"map\[(?!string\])[^\]]+\]|\[0x[^\]]*\]|(?<=')\[%!s.*\](?=')")
_FORMATTED: Final = re.compile(r"%![sq]\([a-z0-9]+=(.*?)\)")
_ANYWHERE: Final = re.compile(
    r"^t\.conf:\d+:\d+: (?=Nkey users|User entry|Not a valid public nkey for a user|Authorization callouts"
    r"|Missing weight|Latency subject|Not a valid public nkey for an account|Duplicate (?:user|nkey))",
    re.MULTILINE,
)
"""Complaints for which nats-server takes the place of any field of the block."""

_ONLY_AT_THE_START: Final = "error resolving system account: account missing"
_ORDERS: Final = 20
"""How often nats-server is asked again; one of two orders stays unseen once in a million times."""


def shown(verdict: str) -> set[str]:
    """Return the complaints, without what differs from run to run: addresses in memory, places of random fields.

    The text of a panic, which nats-server sometimes adds, is not asked for.
    """
    verdict = _POINTERS.sub(lambda found: "[...]" if found[0].startswith("[") else "map[...]", verdict)
    verdict = _ANYWHERE.sub("", _FORMATTED.sub(r"\1", verdict))
    verdict = verdict.replace("to be a boolean or 'optional'", "to be a boolean")  # since 2.15.3
    verdict = re.sub(r"(?<=for an account: )[^\"].*", "...", verdict)
    return {line for line in verdict.split("\n") if line and "runtime error" not in line}


def real_complaints(path: Path, ours: set[str]) -> set[str]:
    """Return what nats-server complains of: ``ours``, if it says that in one of its orders, else its last words.

    It walks its maps in no order, so that of two places of the same mistake it names either.
    """
    real = shown(real_verdict(path))
    for _ in range(_ORDERS):
        if real == ours:
            break
        real = shown(real_verdict(path))
    return real


def our_verdict(path: Path, *, together: bool = False) -> str:
    """Return what we say about a file; ``together``: and of what does not fit together, as ``-t`` since 2.15.3."""
    try:
        options = read_config(path.name)
        if together and not options.config_warnings:
            check(options)
    except ConfigError as error:
        return str(error)
    try:
        check(options)
    except ConfigError as error:
        return options.config_digest if str(error) == _ONLY_AT_THE_START else str(error)
    if options.not_served:
        return refusal(options.not_served)
    return options.config_warnings or options.config_digest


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
@pytest.mark.peer("2.15.4")  # which has new keys and values
def test_every_key(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, frame: str) -> None:
    """Each value of each key is taken by both, or refused by both in the same words, or named as not supported."""
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "t.conf"
    for text in texts(frame):
        path.write_text(text)
        ours = our_verdict(path, together=True)
        if "is not supported by refjs" not in ours:
            real = real_complaints(path, shown(ours))
            assert shown(ours) == real or shown(our_verdict(path)) == real, text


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
def test_what_does_not_fit_together(tmp_path: Path, text: str) -> None:
    """What is right by itself and wrong together is refused at the start."""
    path = tmp_path / "t.conf"
    path.write_text(text)
    digest = read_config(str(path)).config_digest
    with pytest.raises(ServerNotReadyError) as refused, RealServer(config=text, jetstream=False):
        pass
    with pytest.raises(ConfigError) as ours:
        check(read_config(str(path)))
    assert f"nats-server: {ours.value}" in str(refused.value)
    assert real_verdict(path) in (digest, str(ours.value))  # the test of a file says so, too, since 2.15.3
