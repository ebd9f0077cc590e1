"""An edited or oversized input is read correctly, or is refused in one sentence."""

import json
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest

from refjs.cli.main import main
from refjs.configuration import parser
from refjs.core.types.units import SECOND
from sim.whatif.settings import BadSettingsError
from tests.sim.whatif.input_files import info, read


def insert_line(rng: Random, choices: list[str]) -> tuple[str, str]:
    """Return stream info in a random layout, without and with one extra line."""
    fields = list(json.loads(info("stream", description="A#//B", subjects=["a/*"], storage="memory")).items())
    rng.shuffle(fields)
    text = json.dumps(dict(fields), indent=rng.choice([None, 2]))
    lines = text.splitlines()
    lines.insert(rng.choice([0, rng.randint(0, len(lines))]), rng.choice(choices))
    return text, rng.choice(["\n", "\r\n"]).join(lines)


def create_sparse_file(path: Path) -> None:
    """Create a file of 3 GiB that uses no disk space."""
    with path.open("wb") as file:
        file.truncate(3 << 30)


def test_info_with_a_comment_gives_the_same_settings(tmp_path: Path) -> None:
    """A comment may be on any line, and comment markers in a string are part of the string."""
    for seed in range(60):
        plain, edited = insert_line(Random(seed), ["# prod", '// a 19" rack', "/* two\nlines */"])

        assert read(tmp_path, edited) == read(tmp_path, plain), seed


def test_info_with_stray_text_is_never_read_as_a_server_file(tmp_path: Path) -> None:
    """The configuration grammar accepts much that JSON does not, and both formats have a ``cluster`` key."""
    for seed in range(60):
        plain, edited = insert_line(Random(seed), ["Stream ORDERS", "$ nats stream info", "port: 1", ",", "```"])
        expected = read(tmp_path, plain)

        with suppress(BadSettingsError):
            assert read(tmp_path, edited) == expected, seed
    with pytest.raises(BadSettingsError):
        read(tmp_path, "{config: {name: 'S'}, cluster: {name: 'c'}}")


def test_server_file_in_json_with_a_comment_is_still_read(tmp_path: Path) -> None:
    """An account may be called ``config``."""
    text = '# prod\n{"jetstream": {"sync_interval": "5s"}, "accounts": {"config": {}}}'

    assert read(tmp_path, text)[0].sync_interval == 5 * SECOND


def test_long_backoff_is_abbreviated_or_refused(tmp_path: Path) -> None:
    """The longest accepted list fits in an API request even with the largest values."""
    with pytest.raises(BadSettingsError, match="100,000 entries"):
        read(tmp_path, info("stream"), info("consumer", backoff=[SECOND] * 100_000))

    _, notes = read(tmp_path, info("stream"), info("consumer", backoff=[2**63 - 1] * 10_000))
    assert notes.used[-1].value.endswith("and 9,990 more")


def test_huge_include_is_refused(tmp_path: Path) -> None:
    """The parser stops reading at its limit."""
    create_sparse_file(tmp_path / "big")

    with pytest.raises(BadSettingsError, match=r"big: .* larger than 64 MiB"):
        read(tmp_path, "include big")


@pytest.mark.parametrize("limit", ["_FILES_MAX", "_BYTES_MAX"])
def test_include_tree_is_refused_only_above_the_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, limit: str
) -> None:
    """The limits apply to the whole tree, and count a file each time that it is included."""
    for seed in range(10):
        rng = Random(seed)
        text, total = "port: 1\n", 0
        for level in range(rng.randint(1, 4)):
            (tmp_path / f"i{level}").write_bytes(text.encode())
            width = rng.randint(1, 3)
            total = width * (total + (1 if limit == "_FILES_MAX" else len(text)))
            text = f"include i{level}\n" * width

        monkeypatch.setattr(parser, limit, total, raising=False)
        read(tmp_path, text)
        monkeypatch.setattr(parser, limit, total - 1)
        with pytest.raises(BadSettingsError, match="include that cannot be read"):
            read(tmp_path, text)


def test_huge_snapshot_is_refused_before_connecting(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """``refjs ctl load`` names the limit."""
    create_sparse_file(tmp_path / "big")

    assert main(["ctl", "load", "-s", "nats://127.0.0.1:0", "name", str(tmp_path / "big")]) == 1
    assert "larger than 384 MiB" in capsys.readouterr().err
