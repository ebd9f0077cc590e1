"""Rows of a campaign as a Parquet file, for whatever reads tables (needs the ``runner`` extra)."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pyarrow as pa
import pyarrow.parquet as pq

SCHEMA: Final = pa.schema(
    [
        ("scenario", pa.string()),
        ("seed", pa.int64()),
        ("kind", pa.string()),
        ("violated", pa.list_(pa.string())),
        ("finding", pa.string()),
        ("fingerprint", pa.string()),
        ("operations", pa.int64()),
        ("simulated_ns", pa.int64()),
        ("cpu_seconds", pa.float64()),
        ("code", pa.string()),
        ("profile", pa.string()),
        ("waited_ns", pa.int64()),
        ("leaderless_ns", pa.int64()),
    ]
)


def write(path: Path, rows: list[dict[str, object]]) -> None:
    """Write rows, whole or not at all."""
    unfinished = path.with_name(path.name + ".new")
    pq.write_table(pa.Table.from_pylist(rows, schema=SCHEMA), unfinished)
    unfinished.replace(path)


def read(path: Path) -> list[dict[str, object]]:
    """Return the rows of a file; raise ``ValueError`` where it is not Parquet."""
    rows: list[dict[str, object]] = pq.read_table(path).to_pylist()
    return rows
