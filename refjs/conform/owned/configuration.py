"""Generates the configuration file for a server that the conformance runner starts."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

from refjs.conform.matching import Json


def written(
    name: str, address: tuple[str, int], store: Path, cluster: Mapping[str, Json], settings: Mapping[str, Json]
) -> str:
    """Return a configuration file in nats-server's format, with one setting per line and JSON values.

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
    ours |= {key: value for key, value in settings.items() if key != "jetstream"}
    return "".join(f"{key}: {json.dumps(value)}\n" for key, value in ours.items())
