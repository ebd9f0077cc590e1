"""The directory-based account resolver, which stores each account JWT as ``<account>.jwt`` (CFG-TOP-008).

A full resolver stores the JWT of every account. A cache resolver stores a limited number of JWTs and removes them when
their TTL expires.
"""

import contextlib
import os
import re
import time
from pathlib import Path
from typing import Final, final

from refjs.configuration.options import ResolverConfig, ResolverKind
from refjs.core.account.claims.jwt import issued_at
from refjs.core.account.claims.nkey import Role, is_public_key
from refjs.core.account.external_services import LOOKUP_TIMEOUT, NOT_SUPPORTED
from refjs.core.types.units import SECOND
from refjs.server.machine.syncs import sync_descriptor
from refjs.support.input_files import read_text_file

FULL: Final = "jwt store is full"
_SUFFIX: Final = ".jwt"
_DELETED: Final = ".jwt.deleted"
_DECORATED: Final = re.compile(r"^-{3,}[^\n]*\n\s*([\w.-]+)\s*\n-{3,}", re.MULTILINE)
_LIMIT: Final = 1_000
_TTL: Final = 3600 * SECOND
"""nats-server's defaults for the maximum number of JWTs in a resolver's cache and for their TTL."""


def read_jwt_file(path: Path) -> str:
    """Return the JWT in a file, without the BEGIN and END lines that the ``nsc`` tool may have added.

    Raise ``OSError`` if the file cannot be read.
    """
    text = read_text_file(path, errors="replace")
    decorated = _DECORATED.search(text)
    return decorated[1] if decorated else text.strip()


@final
class ClaimFiles:
    """A ``ClaimStore`` that keeps account JWTs as files in a directory.

    The constructor creates the JWT directory if necessary, and raises ``OSError`` if the directory cannot be created.
    """

    writable = True

    def __init__(self, config: ResolverConfig) -> None:
        self.complete = config.kind is ResolverKind.FULL
        self._directory = Path(config.directory).resolve()
        self._directory.mkdir(parents=True, exist_ok=True)
        self._preloaded = dict(config.preload)
        self.configure(config)

    def configure(self, config: ResolverConfig) -> None:
        """Apply the resolver's settings at a start or a reload. Raise ``OSError`` if a JWT cannot be written."""
        self.deletes = config.allow_delete or not self.complete
        self.interval = config.interval
        self.timeout = config.timeout or LOOKUP_TIMEOUT
        self._hard = config.hard_delete or not self.complete
        self._limit = config.limit or _LIMIT
        self._ttl = config.ttl or (0 if self.complete else _TTL)
        self.store_preloaded_jwts(config.preload)

    def store_preloaded_jwts(self, tokens: tuple[tuple[str, str], ...]) -> None:
        """Store each configured JWT that is newer than the account's stored JWT and than its deletion (PRO-AUT-019).

        If a reload has changed a JWT, it also replaces a stored JWT from the same second. Raise ``OSError`` if a file
        cannot be written.
        """
        before, self._preloaded = self._preloaded, dict(tokens)
        for account, token in tokens:
            issued, stored = issued_at(token), issued_at(self.load(account))
            is_newer = issued > stored or (issued == stored and before.get(account) != token)
            if (
                is_newer
                and issued > issued_at(self.load_deletion_record(account))
                and is_public_key(account, Role.ACCOUNT)
            ):
                self._write_jwt(self._account_path(account), token)

    @property
    def directory(self) -> Path:
        """The directory that contains the JWT files."""
        return self._directory

    def load(self, account: str) -> str:
        """Return the JWT of an account, or an empty string if the JWT is missing or its TTL has expired."""
        if not is_public_key(account, Role.ACCOUNT):
            return ""
        path = self._account_path(account)
        try:
            if self._ttl and path.stat().st_mtime < time.time() - self._ttl / SECOND:
                path.unlink()
            return read_jwt_file(path)
        except OSError:
            return ""

    def save(self, account: str, token: str) -> str:
        """Store the JWT of an account. Return an error message, or an empty string on success."""
        known = self._account_path(account).exists()
        if not known and not self.complete:
            self._evict_oldest_jwts_if_full()
        elif not known and len(self.accounts()) >= self._limit:
            return FULL
        try:
            self._write_jwt(self._account_path(account), token)
        except OSError as error:
            return str(error)
        return ""

    def delete(self, account: str, request: str = "") -> str:
        """Delete the JWT file of an account. Return an error message, or an empty string on success.

        Unless hard deletion is enabled, ``<account>.jwt.deleted`` keeps ``request``, or the JWT if there is no request.
        """
        if not self.deletes:
            return NOT_SUPPORTED
        path = self._account_path(account)
        try:
            if self._hard:
                path.unlink()
            elif request:
                if request != self.load_deletion_record(account):
                    self._write_jwt(self._account_path(account, _DELETED), request)
                path.unlink()
            else:
                path.replace(self._account_path(account, _DELETED))
        except FileNotFoundError:
            return ""  # Deleting a missing JWT succeeds [observed 2.15.1].
        except OSError as error:
            return str(error)
        return ""

    def load_deletion_record(self, account: str) -> str:
        """Return the record of an account's deletion, or an empty string if there is none."""
        try:
            return read_jwt_file(self._account_path(account, _DELETED)) if is_public_key(account, Role.ACCOUNT) else ""
        except OSError:
            return ""

    def deleted(self) -> list[str]:
        """Return the sorted public keys of the accounts that have a record of a deletion."""
        return self._list_accounts(_DELETED)

    def accounts(self) -> list[str]:
        """Return the sorted public keys of the accounts that have a stored JWT."""
        self._delete_expired_jwts()
        return self._list_accounts(_SUFFIX)

    def _list_accounts(self, suffix: str) -> list[str]:
        names = [path.name.removesuffix(suffix) for path in self._directory.glob(f"*{suffix}")]
        return sorted(name for name in names if is_public_key(name, Role.ACCOUNT))

    def _account_path(self, account: str, suffix: str = _SUFFIX) -> Path:
        return self._directory / f"{account}{suffix}"

    def _write_jwt(self, path: Path, token: str) -> None:
        """Replace a JWT file atomically, so that readers never see a partial JWT."""
        new = path.with_suffix(".new")
        with new.open("w", encoding="utf-8") as file:
            file.write(token)
            file.flush()
            sync_descriptor(file.fileno())  # Without the fsync, a power failure could leave an empty file.
        os.replace(new, path)  # noqa: PTH105 - equivalent to Path.replace, but more explicit

    def _evict_oldest_jwts_if_full(self) -> None:
        """Evict the oldest JWTs if the cache is full."""
        kept = self._files_by_age()
        for path in kept[: max(0, len(kept) - self._limit + 1)]:
            path.unlink(missing_ok=True)

    def _delete_expired_jwts(self) -> None:
        if self._ttl:
            oldest = time.time() - self._ttl / SECOND
            for path in self._files_by_age():
                with contextlib.suppress(OSError):
                    if path.stat().st_mtime < oldest:
                        path.unlink()

    def _files_by_age(self) -> list[Path]:
        return sorted(self._directory.glob(f"*{_SUFFIX}"), key=lambda path: path.stat().st_mtime)
