"""The directory resolver: tokens of accounts as files ``<account>.jwt`` (CFG-TOP-008).

A full one is asked about every account, and keeps every token; a cache keeps some, and forgets them after a while.
"""

from __future__ import annotations

import contextlib
import os
import re
import time
from pathlib import Path
from typing import Final, final

from refjs.account.claims.nkey import Role, is_public
from refjs.account.external_services import NOT_SUPPORTED
from refjs.server.machine.syncs import sync_descriptor
from refjs.server.options import ResolverConfig, ResolverKind
from refjs.types.saved_text import as_utf8
from refjs.types.units import SECOND

FULL: Final = "jwt store is full"
_SUFFIX: Final = ".jwt"
_DELETED: Final = ".deleted"
_DECORATED: Final = re.compile(r"^-{3,}[^\n]*\n\s*([\w.-]+)\s*\n-{3,}", re.MULTILINE)
_LIMIT: Final = 1_000
_TTL: Final = 3600 * SECOND
"""What nats-server assumes where nothing is configured."""


def token_in(path: Path) -> str:
    """Return the token that a file holds, alone or between the lines that ``nsc`` puts around it; raise ``OSError``."""
    text = as_utf8(path.read_bytes()).decode()
    decorated = _DECORATED.search(text)
    return decorated[1] if decorated else text.strip()


@final
class ClaimFiles:
    """A ``ClaimStore`` in a directory, which is made where it is not there; raises ``OSError`` where that fails."""

    writable = True

    def __init__(self, config: ResolverConfig) -> None:
        self.complete = config.kind is ResolverKind.FULL
        self.deletes = config.allow_delete
        self._hard = config.hard_delete
        self._limit = config.limit or _LIMIT
        self._ttl = config.ttl or (0 if self.complete else _TTL)
        self._directory = Path(config.directory).resolve()
        self._directory.mkdir(parents=True, exist_ok=True)
        for account, token in config.preload:
            if not self._path(account).exists():
                self._write(account, token)

    @property
    def directory(self) -> Path:
        """Where the files are."""
        return self._directory

    def load(self, account: str) -> str:
        """Return the token of an account; empty where there is none, or it was kept long enough."""
        if not is_public(account, Role.ACCOUNT):
            return ""
        self._forget_old()
        try:
            return token_in(self._path(account))
        except OSError:
            return ""

    def save(self, account: str, token: str) -> str:
        """Keep the token of an account; return why that cannot be, empty where it is done."""
        known = self._path(account).exists()
        if not known and not self.complete:
            self._make_room()
        elif not known and len(self.accounts()) >= self._limit:
            return FULL
        try:
            self._write(account, token)
        except OSError as error:
            return str(error)
        return ""

    def delete(self, account: str) -> str:
        """Forget an account, or put its token aside; return why that cannot be, empty where it is done."""
        if not self.deletes:
            return NOT_SUPPORTED
        path = self._path(account)
        try:
            if self._hard:
                path.unlink()
            else:
                path.rename(path.with_name(path.name + _DELETED))
        except FileNotFoundError:
            return ""  # nothing to do is done [observed 2.15.1]
        except OSError as error:
            return str(error)
        return ""

    def accounts(self) -> list[str]:
        """Return the accounts whose tokens are kept, sorted."""
        self._forget_old()
        names = [path.name.removesuffix(_SUFFIX) for path in self._directory.glob(f"*{_SUFFIX}")]
        return sorted(name for name in names if is_public(name, Role.ACCOUNT))

    def _path(self, account: str) -> Path:
        return self._directory / f"{account}{_SUFFIX}"

    def _write(self, account: str, token: str) -> None:
        """Replace a token at once, so that no reader ever gets a part of one."""
        path = self._path(account)
        new = path.with_suffix(".new")
        with new.open("w", encoding="utf-8") as file:
            file.write(token)
            file.flush()
            sync_descriptor(file.fileno())  # otherwise a power failure could leave an empty file
        os.replace(new, path)  # noqa: PTH105 - the same, and its name says it

    def _make_room(self) -> None:
        """Let the oldest of a full cache go."""
        kept = self._by_age()
        for path in kept[: max(0, len(kept) - self._limit + 1)]:
            path.unlink(missing_ok=True)

    def _forget_old(self) -> None:
        if self._ttl:
            oldest = time.time() - self._ttl / SECOND
            for path in self._by_age():
                with contextlib.suppress(OSError):
                    if path.stat().st_mtime < oldest:
                        path.unlink()

    def _by_age(self) -> list[Path]:
        return sorted(self._directory.glob(f"*{_SUFFIX}"), key=lambda path: path.stat().st_mtime)
