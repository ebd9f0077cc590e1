"""The configuration files and the info that ``whatif`` reads."""

import json
from pathlib import Path
from typing import Final

from sim.whatif.inputs import read_stream_settings
from sim.whatif.settings import Provenance, Settings

FILES: Final = Path(__file__).parent / "files"


def read(folder: Path, *texts: str, servers: int | None = None) -> tuple[Settings, Provenance]:
    """Write each text to a file, and return the settings of the only stream."""
    paths = [folder / f"file{number}" for number in range(len(texts))]
    for path, text in zip(paths, texts, strict=True):
        path.write_text(text)
    (found,) = read_stream_settings(paths, servers)
    return found


def info(name: str, **config: object) -> str:
    """Return a stored output of the ``nats`` command with some settings changed."""
    data = json.loads((FILES / f"{name}.json").read_text())
    data["config"] |= config
    return json.dumps(data)
