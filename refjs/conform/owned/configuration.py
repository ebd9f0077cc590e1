"""Generates the configuration file for a server that the conformance runner starts.

The file has nats-server's format, unless the start command names an *adapter*. An adapter is a program that reads the
settings as JSON and prints the file in its server's own format.
"""

import json
import shlex
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from refjs.conform.connections.link import TargetError
from refjs.conform.connections.redaction import redact_command
from refjs.conform.language.matching import Json

UNSUPPORTED: Final = 77
"""The exit code with which an adapter reports that its server has no equivalent of a setting."""
_ADAPTER_SECONDS: Final = 30
_ERROR_SHOWN: Final = 300


class UnsupportedError(TargetError):
    """The adapter cannot express the requested settings."""


def build_server_settings(
    name: str, address: tuple[str, int], store: Path, cluster: Mapping[str, Json], settings: Mapping[str, Json]
) -> dict[str, Json]:
    """Return all settings of a server, with nats-server's names.

    The server listens at ``address`` and keeps its JetStream data in ``store``. The ``jetstream`` block in ``settings``
    is merged with the store directory setting.
    """
    host, port = address
    jetstream = settings.get("jetstream", {})
    ours: dict[str, Json] = {"server_name": name, "host": host, "port": port}
    if jetstream is not False:
        ours["jetstream"] = {"store_dir": str(store), **(jetstream if isinstance(jetstream, dict) else {})}
    if cluster:
        ours["cluster"] = dict(cluster)
    return ours | {key: value for key, value in settings.items() if key != "jetstream"}


def render_config_file(settings: Mapping[str, Json], adapter: str = "", action: str = "start") -> bytes:
    """Return the configuration file for ``settings``. ``action`` is ``start`` or ``reload``.

    Raises ``UnsupportedError`` if the adapter declines the settings, and ``TargetError`` if the adapter fails.
    """
    if not adapter:
        return "".join(f"{key}: {json.dumps(value)}\n" for key, value in settings.items()).encode()
    name = f"The adapter `{redact_command(adapter)}`"
    try:
        ran = subprocess.run(  # noqa: S603 (the user's own command)
            [*shlex.split(adapter), action],
            input=json.dumps(settings).encode(),
            capture_output=True,
            timeout=_ADAPTER_SECONDS,
            check=False,
        )
    except (OSError, ValueError) as error:
        raise TargetError(f"{name} cannot be run: {getattr(error, 'strerror', error)}.") from error
    except subprocess.TimeoutExpired:
        raise TargetError(f"{name} did not finish within {_ADAPTER_SECONDS} s.") from None
    if ran.returncode == 0:
        return ran.stdout
    last_line = ran.stderr.decode(errors="replace").strip().rpartition("\n")[2][:_ERROR_SHOWN].rstrip(".")
    said = f": {last_line}." if last_line else "."
    if ran.returncode == UNSUPPORTED:
        raise UnsupportedError(f"{name} declined the settings{said}")
    raise TargetError(f"{name} exited with code {ran.returncode}{said}")
