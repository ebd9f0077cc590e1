"""A single-file log with optional encryption. The file name includes the name of the key (see ``storage.cipher``)."""

from collections.abc import Callable
from typing import final

from refjs.core.storage.cipher import Cipher, Keyring, WrongKey
from refjs.core.storage.disk import Disk, Unreadable
from refjs.core.storage.write_ahead_log import Wal

type Moved = Callable[[str, str, bytes], bytes | None]
"""A function that re-encrypts, with a new key, the data that a log's checkpoint refers to.

The re-encryption function returns the updated checkpoint, or None on failure.
"""


@final
class EncryptedFile:
    """The file of one log, named ``<stem>~<key><suffix>``, or ``<stem><suffix>`` if the log is not encrypted."""

    def __init__(
        self, disk: Disk, keys: Keyring, purpose: str, *, stem: str, suffix: str = "", moved: Moved | None = None
    ) -> None:
        self._disk = disk
        self._keys = keys
        self._purpose = purpose
        self._stem = stem
        self._suffix = suffix
        self._moved = moved

    def _file_name(self, key: str) -> str:
        return f"{self._stem}~{key}{self._suffix}" if key else f"{self._stem}{self._suffix}"

    def _has_file(self, key: str) -> bool:
        try:
            return bool(self._disk.read_part(self._file_name(key), 0, 1))
        except Unreadable:  # Opening a file that does not exist can fail too.
            return self._file_name(key) in self._disk.list(self._file_name(key))

    def check(self) -> None:
        """Raise ``WrongKey`` if the log is encrypted with a key that is not configured.

        If the log file for a configured key exists but is empty, the log counts as damaged and ``WrongKey`` is not
        raised.
        """
        known = (self._keys.current, *self._keys.former)
        if not any(self._has_file(key) for key in known):
            others = set(self._disk.list(self._stem)) - {self._file_name(key) for key in known}
            others = {file for file in others if "/" not in file.removeprefix(self._stem)}
            if any(file == self._file_name("") or file.startswith(f"{self._stem}~") for file in others):
                problem = "the configured key does not match" if self._keys.current else "its key is not configured"
                raise WrongKey(f"the stored data is encrypted, and {problem}")

    def open_with_current_key(self) -> tuple[str, Cipher | None]:
        """Return the log's file name and cipher, after re-encrypting the log if it was written with a former key.

        A damaged log is not re-encrypted, because rewriting the log would hide the damage. Raise ``WrongKey`` if the
        log is encrypted with a key that is not configured.
        """
        self.check()
        current = self._keys.current
        known = [key for key in self._keys.former if self._has_file(key)]
        if known and not self._has_file(current) and not self._reencrypt_log(known[0]):
            return self._file_and_cipher(known[0])
        for key in known:
            self._disk.remove(self._file_name(key))
        return self._file_and_cipher(current)

    def _file_and_cipher(self, key: str) -> tuple[str, Cipher | None]:
        return self._file_name(key), self._keys.cipher(key, self._purpose)

    def _reencrypt_log(self, key: str) -> bool:
        """Rewrite the log with the current key. Return False, without rewriting the log, if any of it is unreadable."""
        held, current = Wal(self._disk, *self._file_and_cipher(key)).recover(), self._keys.current
        checkpoint = held.checkpoint if self._moved is None else self._moved(key, current, held.checkpoint)
        if held.damage is not None or checkpoint is None:
            return False
        Wal(self._disk, *self._file_and_cipher(current)).replace_with_checkpoint(
            held.first_index, checkpoint, held.records
        )
        self._disk.sync_now()
        return True
