"""Reads and writes campaign results as Parquet files. Requires the ``campaign`` extra."""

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
        ("release", pa.string()),
        ("waited_ns", pa.int64()),
        ("leaderless_ns", pa.int64()),
        ("plan", pa.string()),
        ("server", pa.string()),
        ("real", pa.bool_()),
        ("checkout", pa.string()),
        ("config", pa.string()),
    ]
)


def write(path: Path, rows: list[dict[str, object]]) -> None:
    """Write the rows to a Parquet file atomically."""
    unfinished = path.with_name(path.name + ".new")
    pq.write_table(pa.Table.from_pylist(rows, schema=SCHEMA), unfinished)
    unfinished.replace(path)


def read(path: Path) -> list[dict[str, object]]:
    """Return the rows of a Parquet file, or raise ``ValueError`` if the file has another format."""
    rows: list[dict[str, object]] = pq.read_table(path).to_pylist()
    return rows
