"""Chooses the store directory of a server that has no ``store_dir`` (CFG-CLI-006).

The default is the user's state directory, because the temporary directory does not survive a reboot. Up to version
0.5.0, refjs used the temporary directory, as nats-server does.
"""

import os
from pathlib import Path


def find_jetstream_dir(store_dir: str) -> Path:
    """Return the directory in which JetStream stores its files, given the setting ``store_dir``."""
    return Path(store_dir) / "jetstream" if store_dir else find_default_store()


def find_temporary_store() -> Path:
    """Return the default store directory of nats-server and of earlier versions of refjs."""
    return Path(os.environ.get("TMPDIR") or "/tmp", "nats", "jetstream")  # noqa: S108 - nats-server's default


def find_default_store() -> Path:
    """Return the directory in which JetStream stores its files by default."""
    state = os.environ.get("XDG_STATE_HOME", "")
    home = Path(state) if Path(state).is_absolute() else Path(os.path.expanduser("~/.local/state"))  # noqa: PTH111 - never raises
    store, former = home.absolute() / "refjs" / "jetstream", find_temporary_store()
    is_same = os.path.realpath(store) == os.path.realpath(former)
    return former if is_same or _must_stay(former) else store


def _must_stay(former: Path) -> bool:
    """Return whether the former store must not be moved."""
    if os.name != "posix":  # Without locks, a server that is using the store cannot be detected.
        return os.path.isdir(former)  # noqa: PTH112 - never raises
    # A volume or a link is there to make the store outlive the temporary directory, or the whole container.
    return any(os.path.ismount(each) or _is_own_link(each) for each in (former, former.parent))


def _is_own_link(path: Path) -> bool:
    try:
        return path.is_symlink() and path.lstat().st_uid in (0, os.geteuid())
    except OSError:
        return False
