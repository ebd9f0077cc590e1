"""The cache folder follows the XDG specification."""

from pathlib import Path

import pytest

from refjs.testing.peer import built_nats_server


@pytest.mark.parametrize(
    ("value", "folder"), [("/var/x", "/var/x"), ("x", "/somebody/.cache"), ("", "/somebody/.cache")]
)
def test_relative_cache_home_is_ignored(value: str, folder: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A relative folder would depend on the working directory."""
    monkeypatch.setenv("HOME", "/somebody")
    monkeypatch.setenv("XDG_CACHE_HOME", value)
    assert built_nats_server().parent == Path(folder, "refjs")
