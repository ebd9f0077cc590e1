"""At startup, refjs logs the same lines about its configuration as nats-server (CFG-CLI-010)."""

import re
from typing import Final

import pytest

from refjs.testing.peer import RealServer, ServerProcess
from tests.differential.following import FollowingServer

pytestmark = pytest.mark.peer

WATCHED: Final = re.compile(
    r"Feature flags|Configured:|Unsupported:|Plaintext|Using configuration|payloads over|Strict:|Max Memory|Max Storage"
    r"|Store Directory|Domain:|API Level|Temporary storage|Starting JetStream|Name:|Server is ready"
)
CONFIGS: Final = [
    "feature_flags { js_ack_fc_v2: false, zz: true, aa: false, js_raft_delete_range: false }",
    "feature_flags { nonsense: true }",
    "authorization { users: [ { user: a } ] }",
    "authorization { user: a, password: b }",
    "authorization { user: a }",
    'authorization { user: a, password: "$2a$11$W2zko751KUvVy59mUTWmpOdWjpEm5qhcCZRd05GjI/sSOT.xtiHyG" }',
    "accounts { A { users: [ { user: a, password: b } ] } }",
    "max_payload: 9MB",
    "max_payload: 8MB",
    "jetstream { store_dir: js, max_mem: 1500, max_file: 3GB, strict: false }",
    "jetstream { store_dir: js, max_mem: 5KB, max_file: 1000MB, domain: D }",
    "jetstream { store_dir: js, max_mem: 999, max_file: 1234567890 }",
]


def told(server: ServerProcess) -> list[str]:
    """Return the watched lines of the log."""
    lines = [line.partition("] ")[2][27:] for line in server.log.splitlines()]
    return [line.replace(str(server.home), "HOME") for line in lines if WATCHED.search(line)]


@pytest.mark.req("CFG-CLI-010", "CFG-TOP-002", "CFG-TOP-012", "CFG-JS-002")
@pytest.mark.parametrize("config", CONFIGS)
@pytest.mark.long
def test_startup_log_matches_nats_server(config: str) -> None:
    """The log names the same file and digest, sizes, flags and warnings, in the same order."""
    text = f"server_name: named\n{config}\n"
    with FollowingServer(config=text, jetstream=False) as ours, RealServer(config=text, jetstream=False) as real:
        assert told(ours) == told(real)
