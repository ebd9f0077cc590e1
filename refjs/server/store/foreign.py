"""Recognizes a store directory that holds nats-server's data, which refjs cannot read (CFG-JS-010).

The check only lists directories, and runs before refjs creates or removes anything in the store.
"""

import os
from pathlib import Path
from typing import Final

from refjs.core.types.quoting import go_quote
from refjs.server.listen import StartError

_NAMES_SHOWN: Final = 3
_HOW_TO_MIGRATE: Final = (
    "to migrate, run `nats backup account DIR -s NATS_SERVER_URL`, start refjs with another store directory (-sd), and "
    "run `nats backup restore account DIR -s REFJS_URL`"
)


def nats_server_data_warning(root: Path, store: Path | None = None) -> str:
    """Return a warning if ``root`` holds data of both servers, or an empty string if it has none of nats-server's.

    Raise ``StartError`` if it holds only nats-server's data, because refjs would look like an empty server.
    ``store`` is the directory that refjs serves, if that is not ``root``.
    """
    found = describe_nats_server_data(root)
    if not found:
        return ""
    text = f"store directory {go_quote(str(root))} holds {found}, which refjs cannot read"
    if has_refjs_data(root) or (store is not None and has_refjs_data(store)):
        return f"JetStream {text}; refjs serves only its own streams; {_HOW_TO_MIGRATE}"
    raise StartError(f"Can't start JetStream: {text}; {_HOW_TO_MIGRATE}; no file was changed")


def describe_nats_server_data(root: Path) -> str:
    """Return a description of nats-server's data in ``root``, or an empty string if there is none."""
    accounts = _list_directory(root)
    streams = [
        f"{account} > {stream}"
        for account in accounts
        for stream in _list_directory(root / account / "streams")
        if {"meta.inf", "msgs"} & set(_list_directory(root / account / "streams" / stream))
    ]
    if streams:
        shown = ", ".join(go_quote(name) for name in streams[:_NAMES_SHOWN])
        more = f" and {len(streams) - _NAMES_SHOWN} more" if len(streams) > _NAMES_SHOWN else ""
        return f"{len(streams)} {'stream' if len(streams) == 1 else 'streams'} of nats-server ({shown}{more})"
    is_member = any(_list_directory(root / account / "_js_" / "_meta_") for account in accounts)
    return "the metadata of a nats-server cluster" if is_member else ""


def is_account_of_nats_server(entry: Path) -> bool:
    """Return whether an entry of a store directory is one in which nats-server keeps an account."""
    return bool({"streams", "_js_"} & set(_list_directory(entry)))


def has_refjs_data(root: Path) -> bool:
    """Return whether ``root`` holds the metadata of a refjs cluster or a file of a standalone refjs stream."""
    if any(name.startswith("log") for name in _list_directory(root / "_meta_")):
        return True
    return any(name.endswith((".seg", ".log")) for _, _, names in os.walk(root / "streams") for name in names)


def _list_directory(directory: Path) -> list[str]:
    """Return the sorted names in a directory, or an empty list if it is missing or cannot be listed."""
    try:
        return sorted(entry.name for entry in directory.iterdir())
    except OSError:
        return []
