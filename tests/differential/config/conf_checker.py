"""Checks configuration files with ``nats-server -t -c``."""

import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from refjs.configuration.digest import compute_config_digest
from refjs.configuration.parser import parse_file
from refjs.configuration.values import ConfigError
from refjs.server.settings.top import EMPTY
from refjs.testing.peer import find_nats_server

_VALID: Final = "is valid ("


def real_verdict(path: Path, environment: Mapping[str, str] | None = None) -> str:
    """Return the result of ``nats-server -t`` for a file: ``sha256:...`` or the error."""
    binary = find_nats_server()
    assert binary is not None
    ran = subprocess.run(
        [binary, "-t", "-c", path.name],
        capture_output=True,
        check=False,
        timeout=60,
        cwd=path.parent,
        env=dict(environment or {}),
    )
    said = ran.stderr.decode(errors="replace").strip().removeprefix("nats-server: ")
    return said.partition(_VALID)[2].removesuffix(")") if _VALID in said else said


def our_parse(path: Path, environment: Mapping[str, str] | None = None) -> str:
    """Return the result of the refjs parser for a file: ``sha256:...`` or the error."""
    try:
        values = parse_file(path.name, environment or {})
    except ConfigError as error:
        return str(error)
    return compute_config_digest(values) if values else f"{path.name}: {EMPTY}"
