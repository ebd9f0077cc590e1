"""An exploration on the disk: one that was interrupted goes on with the level in which it was.

A level is all states at one distance from the initial state.  Its states are numbers, which mean something to the
tables of this exploration alone.  So a level is kept with what the model was asked in the meantime, by which another
process makes the same tables: a few thousand steps of the shipped code stand for millions of states.
"""

from __future__ import annotations

import fcntl
import json
import re
from array import array
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from typing import BinaryIO, Final, TypeAlias, final
from zlib import crc32

import refjs.raft
from refjs.models.explorer import Level, LevelStore
from refjs.models.raft_small import RaftModel

OnProgress: TypeAlias = Callable[[str], None]

_FORMAT: Final = 1
_DIGITS: Final = 8
_NUMBER: Final = re.compile(rb"[0-9a-f]{8}")
"""A level begins with the size of its states in bytes, and with a checksum of all that follows."""


@final
class SavedLevels(LevelStore[int]):
    """Keeps the levels of one exploration in a file, which no other process may use meanwhile."""

    def __init__(self, path: Path, model: RaftModel, on_progress: OnProgress) -> None:
        """Begin the file, or go on with it; raise ``OSError`` where that is not possible.

        A file of another scope, or of code that has changed, is begun anew, and so is what is damaged in it.
        """
        path.parent.mkdir(parents=True, exist_ok=True)
        self._path = path
        self._model = model
        self._asked = 0
        self._cells = model.table.sizes()
        self._file: BinaryIO = path.open("a+b")
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            self._file.close()
            raise
        self._file.seek(0)
        head, found = _head(model), self._file.readline()
        if found != head:
            if found:
                on_progress(f"{path} was saved for another scope or by different code, so the exploration restarts")
            self._file.truncate(0)
            self._file.write(head)
            self._file.flush()

    def levels(self) -> list[Level[int]]:
        """Return, once, what was kept, nearest first, with the model's tables as they were."""
        levels: list[Level[int]] = []
        while True:
            begin = self._file.tell()
            level = self._next()
            if level is None:
                self._file.truncate(begin)  # what was being written when the exploration ended
                return levels
            levels.append(level)

    def _next(self) -> Level[int] | None:
        line = self._file.readline()
        size, checksum, text = line[:_DIGITS], line[_DIGITS : 2 * _DIGITS], line[2 * _DIGITS :]
        data = self._file.read(int(size, 16)) if _NUMBER.fullmatch(size) else b""
        if checksum != b"%08x" % crc32(data, crc32(text)):
            return None
        saved = json.loads(text)
        self._model.repeat(saved["asked"], saved["cells"])
        self._note_tables()
        states = array("Q")
        states.frombytes(data)
        return Level(states.tolist(), saved["transitions"])

    def add(self, level: Level[int]) -> None:
        """Keep one more level, which is complete."""
        data = array("Q", level.states).tobytes()
        saved = {
            "transitions": level.transitions,
            "asked": self._model.asked[self._asked :],
            "cells": self._model.table.cells_after(self._cells),
        }
        self._note_tables()
        text = json.dumps(saved, separators=(",", ":")).encode() + b"\n"
        self._file.write(b"%08x%08x%b%b" % (len(data), crc32(data, crc32(text)), text, data))
        self._file.flush()

    def _note_tables(self) -> None:
        self._asked, self._cells = len(self._model.asked), self._model.table.sizes()

    def close(self, *, done: bool) -> None:
        """Use the file no more, and remove it where nothing is left to be explored."""
        if done:
            self._path.unlink(missing_ok=True)
        self._file.close()


def _head(model: RaftModel) -> bytes:
    """Return what tells an exploration from others: its scope, and the code that it explores and runs."""
    code = sha256()
    for folder in (Path(refjs.raft.__file__).parent, Path(__file__).parent):
        for path in sorted(folder.glob("*.py")):
            code.update(path.name.encode() + path.read_bytes())
    head = {"refjs models": _FORMAT, "scope": repr(model.scope), "code": code.hexdigest()}
    return json.dumps(head).encode() + b"\n"
