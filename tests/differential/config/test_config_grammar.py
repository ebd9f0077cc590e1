"""The grammar of configuration files gives the same values and the same errors as in nats-server."""

from pathlib import Path
from typing import Final

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from tests.differential.config.conf_checker import our_parse, real_verdict

pytestmark = pytest.mark.peer

_COMPLAINTS_OF_THE_PARSER: Final = (
    "Parse error",
    "config is invalid",
    "variable reference",
    "error parsing include",
    "integer '",
    "float '",
    "expected Zulu",
)
GOOD: Final = [
    "port: 4222",
    "port=4222",
    "port 4222",
    '"port": 4222, "host": \'a\'',
    '{"port": 4222, "server_metadata": {"a": "b"}}',
    "port: 1k; host: a",
    "port: 2KB",
    "port: 1MiB\r\nhost: a # comment\r\n// another\r\n",
    "port: -1",
    "debug: yes, trace: Off\nlogtime: TRUE",
    "authorization { timeout: 0.5 }",
    "server_metadata {\n a: b\n c: d, e: f; g: h }",
    "server_metadata\n{ a: 'b c' }",
    'server_metadata { a: "t\\tn\\n\\x41\\"\\\\" }',
    "server_metadata { a: 't\\t' }",
    "server_metadata { a: (\n {\n  b (c)\n }\n)\n}",
    "server_metadata { a: $2a$11$abcdefghijklmnopqrstuu }",
    "server_metadata { a: nats://user:pass@host:4222/, b: 10.0.0.1:80, c: foo#bar, d: 1.2.3, e: 10s }",
    "server_metadata { a: <&> , b: \u00e9\u2028 }",
    "server_tags: [a, b\n c # comment\n 'd e', \"f\"]",
    "server_tags: [a,]",
    "server_name: $NAME",
    "server_name: $QUOTED",
    "port: $SIZE",
    "NAME: inner\nserver_name: $NAME",
    "server_metadata { x: y, a: $x }\n",
    "x: y\nserver_metadata { a: $x }",
    "x: [a, b]\nserver_tags: $x",
    "include 'good.conf'\nport: 1",
    "port: 1; include good.conf",
    "server_metadata { include sub/map.conf }",
    "port: 1 / \n{ debug: true }",
    "{ { port: 1}, host: a } server_name: b",
    "{{port: 1} # comment\n}",
    "{port: 1\n",
    "server_name: foo'\nport: 1",
    "server_metadata {\u00a0a:\u00a0b,\u3000c\u2003d\n\u2028}",
    "\u00a0port\u00a04222\n\x85\ndebug\v: true",
    "server_name:\u00a0a\v",
]
BAD: Final = [
    "",
    "# nothing",
    "port",
    "port: 1 host: a",
    "port:\n1",
    'host: "a',
    "host: 'a\n",
    'host: "\\z"',
    'host: "\\x4z"',
    "host: (\n a",
    "host: (a)",
    "= 1",
    "x { y",
    "x { y: 1",
    "x {",
    "x { : 1 }",
    "x { a: , }",
    "x { ] }",
    "x [ a b ]",
    "x [ , ]",
    "x [ a",
    "x: 1.",
    "x: .5",
    "x: -a",
    "x: 2024-01-01",
    "x: 2024-13-01T00:00:00Z",
    "x: 99999999999999999999",
    "{ x: 1",
    "{{ x: 1 }",
    "{{ x: 1 }\ny: 1}",
    "{ x: 1 # comment",
    "x: $NOBODY",
    "x: $CYCLE",
    "x: $BROKEN",
    "\n\nx: $NOBODY",
    "include nope.conf",
    "include sub",
    "include broken.conf",
    "include {",
    "include 'x",
]
ENVIRONMENT: Final = {"NAME": "outer", "QUOTED": '"in_quotes"', "SIZE": "2k", "CYCLE": "$CYCLE", "BROKEN": "[a"}


@pytest.fixture(name="home")
def _home(tmp_path: Path) -> Path:
    """A directory with files to include."""
    (tmp_path / "good.conf").write_text("debug: true\n")
    (tmp_path / "broken.conf").write_text("debug: [\n")
    (tmp_path / "sub").mkdir()
    (tmp_path / "sub" / "map.conf").write_text("include other.conf\na: b\n")
    (tmp_path / "sub" / "other.conf").write_text("c: d\n")
    return tmp_path


@pytest.mark.req(
    "CFG-CLI-003", "CFG-CLI-011", "CFG-GRM-001", "CFG-GRM-002", "CFG-GRM-003", "CFG-GRM-004", "CFG-GRM-005"
)
@pytest.mark.parametrize("text", GOOD)
def test_valid_config_has_the_same_digest_as_in_nats_server(
    home: Path, monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    """A valid text has the same digest, and therefore the same values, on both servers."""
    monkeypatch.chdir(home)
    path = home / "t.conf"
    path.write_bytes(text.encode())
    real = real_verdict(path, ENVIRONMENT)
    assert real.startswith("sha256:")
    assert our_parse(path, ENVIRONMENT) == real


@pytest.mark.req(
    "CFG-GRM-001", "CFG-GRM-002", "CFG-GRM-003", "CFG-GRM-004", "CFG-GRM-005", "CFG-GRM-009", "CFG-GRM-010"
)
@pytest.mark.parametrize("text", BAD)
def test_invalid_config_gets_the_same_error_as_in_nats_server(
    home: Path, monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    """An invalid text gets the same error, with the same line number, from both servers."""
    monkeypatch.chdir(home)
    path = home / "t.conf"
    path.write_bytes(text.encode())
    assert our_parse(path, ENVIRONMENT) == real_verdict(path, ENVIRONMENT)


PIECES: Final = [
    *" \n:={}[]()'\",;#/$\\",
    *("\\n", "\\x41", "1", "1k", "2.5", "-", ".", "true", "off", "include ", "good.conf", "\r", "\t", "$NAME", "$2a$x"),
    *("\u00a0", "\v", "\x85", "\u200b"),
    *("2024-01-01T00:00:00Z", "k", "MB", "\u00e9", "a: 1", "b {c: 2}", "[a, 2]", "-1", "1.5.2", "foo bar"),
]
FRAMES: Final = [
    "{}",
    "server_metadata {{ k: {}\n}}",
    "server_tags: [{}]",
    "debug: true\n{}",
    "server_metadata {{ {}: x }}",
]


@pytest.mark.req("CFG-GRM-001", "CFG-GRM-002", "CFG-GRM-003")
@settings(max_examples=300, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(frame=st.sampled_from(FRAMES), pieces=st.lists(st.sampled_from(PIECES), max_size=8))
@example(frame="{}", pieces=["k", " ", '"', "\\n", "\n", "1", "\\x41"])
@pytest.mark.long
def test_random_text_is_parsed_like_nats_server(home: Path, frame: str, pieces: list[str]) -> None:
    """For any text, both servers report the same syntax error or agree on the values."""
    path = home / "t.conf"
    path.write_bytes(frame.format("".join(pieces)).encode())
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(home)
        ours = our_parse(path, ENVIRONMENT)
    real = real_verdict(path, ENVIRONMENT)
    if real.startswith(("sha256:", *_COMPLAINTS_OF_THE_PARSER)) or real.endswith("is empty"):
        assert ours == real
    else:
        assert ours.startswith("sha256:")  # The syntax is valid, but the keys or values are not.
