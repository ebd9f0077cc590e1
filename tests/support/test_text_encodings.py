"""Files are read in the Unicode encodings in which people save them, and no other encoding is guessed."""

from pathlib import Path

import pytest

from refjs.cli.main import main
from refjs.support.input_files import read_text_file
from tests.support.saved_files import ways_to_save


def test_text_decodes_the_same_from_every_unicode_encoding(tmp_path: Path) -> None:
    """Byte-order marks and encodings do not affect the result."""
    text, path = '{"title": "K\u00e4se"}\n', tmp_path / "saved"
    for name, data in ways_to_save(text):
        path.write_bytes(data)
        assert read_text_file(path).split() == text.split(), name


@pytest.mark.parametrize(
    "command",
    [
        "conform validate",
        "conform run in-process --baseline",
        "conform trace -s nats://127.0.0.1:1",
        "sim run --plan",
        "sim run --trace",
        "sim app --exec true --plan",
        "sim replay",
        "sim check",
    ],
)
def test_file_in_a_legacy_encoding_is_refused(command: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The bytes of this word are different letters in each legacy encoding, so a guess could change the data."""
    path = tmp_path / "saved.json"
    path.write_bytes('{"title": "\u0441\u044b\u0440"}'.encode("cp1251"))
    assert main([*command.split(), str(path)]) == 2
    assert "not valid UTF-8 at byte 11; save it as UTF-8" in " ".join("".join(capsys.readouterr()).split())


def test_comment_in_a_legacy_encoding_does_not_hide_a_token(tmp_path: Path) -> None:
    """A reader that takes only ASCII from a file accepts any comment, as nats-server does."""
    path = tmp_path / "user.creds"
    path.write_bytes("# K\u00e4se\ntoken\n".encode("cp1252"))
    assert read_text_file(path, errors="replace").splitlines()[1] == "token"
