"""Checkpoint files that let an interrupted model-checking run resume from its last complete search depth.

A layer is the set of all states at one depth of the breadth-first search. Each state is an integer that can be decoded
only with the lookup tables of the search that produced it. A checkpoint therefore also stores the model queries that
built the lookup tables. A new process rebuilds the lookup tables by replaying the saved queries. Replaying a few
thousand steps of the production code is enough to restore millions of states.
"""

import fcntl
import json
import re
from array import array
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from typing import BinaryIO, Final, final
from zlib import crc32

import refjs.core.raft
from refjs.models.explorer import Layer, LayerStore
from refjs.models.raft_small import RaftModel

type OnProgress = Callable[[str], None]

_FORMAT: Final = 1
_DIGITS: Final = 8
_NUMBER: Final = re.compile(rb"[0-9a-f]{8}")
"""Each checkpoint record starts with two hexadecimal fields: the size of its states in bytes, and a checksum."""


@final
class SavedLayers(LayerStore[int]):
    """Saves each completed depth of a search in a checkpoint file, which is locked against other processes."""

    def __init__(self, path: Path, model: RaftModel, on_progress: OnProgress) -> None:
        """Create or reopen the checkpoint file. Raise ``OSError`` if the file cannot be opened or locked.

        A checkpoint is discarded if it was written for a different scope or by a different version of the code. If the
        checkpoint file is corrupt, the search resumes after the last intact record.
        """
        path.parent.mkdir(parents=True, exist_ok=True)
        self._path = path
        self._model = model
        self._asked = 0
        self._cells = model.table.count_cells_per_server()
        self._file: BinaryIO = path.open("a+b")
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            self._file.close()
            raise
        self._file.seek(0)
        head = _build_checkpoint_header(model)
        found = self._file.readline(len(head))
        if found != head:
            if found:
                on_progress(f"{path} was saved for another scope or by different code, so the exploration restarts")
            self._file.truncate(0)
            self._file.write(head)
            self._file.flush()

    def load_saved_layers(self) -> list[Layer[int]]:
        """Return the saved layers in order of depth, and rebuild the model's tables. Call this method only once."""
        layers: list[Layer[int]] = []
        while True:
            begin = self._file.tell()
            layer = self._read_next_layer()
            if layer is None:
                self._file.truncate(begin)  # Drop a layer that was only partly written.
                return layers
            layers.append(layer)

    def _read_next_layer(self) -> Layer[int] | None:
        line = self._file.readline()
        size, checksum, text = line[:_DIGITS], line[_DIGITS : 2 * _DIGITS], line[2 * _DIGITS :]
        data = self._file.read(int(size, 16)) if _NUMBER.fullmatch(size) else b""
        if checksum != b"%08x" % crc32(data, crc32(text)):
            return None
        saved = json.loads(text)
        self._model.replay_queries(saved["asked"], saved["cells"])
        self._remember_table_sizes()
        states = array("Q")
        states.frombytes(data)
        return Layer(states.tolist(), saved["transitions"])

    def save_layer(self, layer: Layer[int]) -> None:
        """Append all states at one completed search depth to the checkpoint file."""
        data = array("Q", layer.states).tobytes()
        saved = {
            "transitions": layer.transitions,
            "asked": self._model.asked[self._asked :],
            "cells": self._model.table.cells_added_since(self._cells),
        }
        self._remember_table_sizes()
        text = json.dumps(saved, separators=(",", ":")).encode() + b"\n"
        self._file.write(b"%08x%08x%b%b" % (len(data), crc32(data, crc32(text)), text, data))
        self._file.flush()

    def _remember_table_sizes(self) -> None:
        self._asked, self._cells = len(self._model.asked), self._model.table.count_cells_per_server()

    def close_and_delete_if_done(self, *, done: bool) -> None:
        """Close the checkpoint file, and delete it if the exploration is ``done``."""
        if done:
            self._path.unlink(missing_ok=True)
        self._file.close()


def _build_checkpoint_header(model: RaftModel) -> bytes:
    """Return the file header, which contains the scope and a hash of the Raft and model source code."""
    code = sha256()
    for folder in (Path(refjs.core.raft.__file__).parent, Path(__file__).parent):
        for path in sorted(folder.glob("*.py")):
            code.update(path.name.encode() + path.read_bytes())
    head = {"refjs models": _FORMAT, "scope": repr(model.scope), "code": code.hexdigest()}
    return json.dumps(head).encode() + b"\n"
