"""Both servers expand the account hash functions in subjects identically, and reject the same uses."""

import json
import re
import time
from pathlib import Path
from typing import Final

import pytest

from refjs.testing.peer import RealServer, ServerProcess
from tests.differential.accounts.security_play import Real, connect
from tests.differential.config.conf_checker import real_verdict
from tests.differential.config.verdicts import our_verdict
from tests.differential.following import FollowingServer
from tests.differential.monitoring import fetch

pytestmark = [pytest.mark.peer("2.15.3"), pytest.mark.req("PRO-ACC-017")]

FUNCTIONS: Final = (
    "{{account-hash()}}",
    "x{{Account-Hash()}}",
    "{{account-hash-import()}}",
    "{{account-hash-leaf-remote()}}",
    "{{account-hash(1)}}",
    "{{ACCOUNT-HASH()}}",
)
PLACES: Final = (
    'accounts { A { mappings: { "x.*": "y.FUNCTION.$1" } } }',
    'accounts { A { mappings: { "x.FUNCTION.*": "y.$1" } } }',
    'accounts { A { exports: [{service: "s.FUNCTION.>"}, {stream: "t.FUNCTION.>"}] } }',
    'accounts { A { exports: [{service: "s.>"}] } B { imports: [{service: {account: A, subject: "s.FUNCTION"} }] } }',
    (
        'accounts { A { exports: [{stream: "s.>"}] }'
        ' B { imports: [{stream: {account: A, subject: "s.x"}, to: "FUNCTION"}] } }'
    ),
    'leafnodes { remotes: [{url: "nats://127.0.0.1:1", deny_imports: ["a.FUNCTION"], deny_exports: "b.FUNCTION" }] }',
)

SHARED: Final = """
accounts {
  A {
    users: [{user: a, password: p}]
    mappings: {
      "x.{{account-hash()}}.*": "y.{{account-hash()}}.$1"
      w: [{destination: "w.{{account-hash()}}", weight: 100%}]
    }
    exports: [
      {service: "s.{{account-hash()}}.>"}, {stream: "t.{{account-hash()}}.>"}, {service: "s.>"}, {stream: "t.>"}
    ]
  }
  B {
    users: [{user: b, password: p}]
    imports: [
      {service: {account: A, subject: "s.{{account-hash()}}.q"}, to: "loc.{{account-hash()}}.{{account-hash-import()}}"}
      {stream: {account: A, subject: "t.{{account-hash-import()}}"}, prefix: "pre.{{account-hash()}}"}
    ]
  }
}
"""
HUB: Final = "accounts { HUB { users: [{user: l, password: p}] } }\nleafnodes { port: -1 }\n"
LEAF: Final = """
accounts { LOC { users: [{user: a, password: p}] } }
leafnodes { remotes: [{
  url: "nats://l:p@127.0.0.1:PORT", account: LOC
  deny_exports: ["e.{{account-hash()}}", "f.{{account-hash-leaf-remote()}}"]
}] }
"""
OF_LOC: Final = "9y0IGqWV"
OF_HUB: Final = "LNj1UmbN"


@pytest.mark.parametrize("place", PLACES)
def test_account_hash_functions_are_allowed_in_the_same_settings(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, place: str
) -> None:
    """In every setting that holds a subject, each function is accepted or is rejected with the same message."""
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "t.conf"
    for function in FUNCTIONS:
        path.write_text(place.replace("FUNCTION", function))
        assert our_verdict(path) == real_verdict(path), function


def test_account_hashes_expand_to_the_same_subjects() -> None:
    """Exports, imports and mappings have the same subjects on both servers."""
    seen = []
    for kind in (RealServer, FollowingServer):
        with kind("-m", "-1", config=SHARED, jetstream=False) as server:
            pages = [json.loads(fetch(server, f"/accountz?acc={name}").body)["account_detail"] for name in "AB"]
        wanted = [each for each in pages[1]["imports"] if each["account"] == "A"]
        seen.append([sorted(wanted, key=str), sorted(pages[0]["exports"], key=str), pages[0]["mappings"]])
    assert seen[0] == seen[1]


@pytest.mark.parametrize("kind", [RealServer, FollowingServer])
def test_leaf_deny_lists_expand_account_hashes(kind: type[ServerProcess]) -> None:
    """A subject that must not cross the link can contain the hash of the account on either side."""
    with RealServer(config=HUB, jetstream=False) as hub:
        found = re.search(r"leafnode connections on \S*:(\d+)", hub.log)
        assert found is not None
        with kind(config=LEAF.replace("PORT", found[1]), jetstream=False) as leaf:
            assert hub.wait_for_log("Leafnode connection created")
            listener, sender = Real(hub.port), Real(leaf.port)
            listener.exchange(connect("l", "p") + b"SUB *.* 1\r\n")
            sender.exchange(connect("a", "p"))
            kept, passed = (f"e.{OF_LOC}", f"f.{OF_HUB}"), (f"e.{OF_HUB}", f"f.{OF_LOC}")
            tried = "".join([f"PUB {subject} 0\r\n\r\n" for subject in (*kept, *passed)]).encode()
            heard, deadline = "", time.monotonic() + 30
            while passed[-1] not in heard:  # The leaf needs a moment to learn of the subscriber.
                assert time.monotonic() < deadline
                sender.exchange(tried)
                heard += listener.exchange(b"").decode()
            assert passed[0] in heard
            assert not [subject for subject in kept if subject in heard]
            listener.close()
            sender.close()
