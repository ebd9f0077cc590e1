"""The only tests that get a second attempt, by the timing that they cannot control.

A name is a test function, or a file if the reason concerns all of its tests.
"""

from typing import Final

RERUNS: Final = {
    "nats-server counts connections and sends their events in the background, after it has answered the client": (
        "differential/test_monitoring.py::test_monitoring_page_matches_nats_server",
        "differential/test_system_requests.py",
    ),
    "the servers of a nats-server cluster learn of an account's usage with a delay": (
        "differential/accounts/test_account_limits.py",
    ),
    "a timer of nats-server can fire on either side of the next request": (
        "differential/consumers/test_consumers.py",
        "differential/streams/test_schedules.py",
        "differential/test_stored_traces.py",
    ),
    "a nats-server cluster spreads subscriptions over its routes with a delay that no client can observe": (
        "e2e/leafnodes/test_leaf_clusters.py",
        "interop/test_nats_cluster.py",
    ),
    "the official clients have deadlines of their own, which a busy machine can exceed": (
        "interop/test_clients.py",
        "interop/test_nats_command.py",
    ),
    "several servers share two cores, and restart on ports that another test can take in the meantime": (
        "e2e/cluster/test_cluster_of_five.py",
        "server/reloads/test_reloads.py::test_reloaded_server_equals_a_restarted_one",
    ),
}
NAMES: Final = frozenset(f"tests/{name}" for names in RERUNS.values() for name in names)


def may_rerun(node_id: str) -> bool:
    """Return whether the test is named above."""
    return node_id.partition("[")[0] in NAMES or node_id.partition("::")[0] in NAMES
