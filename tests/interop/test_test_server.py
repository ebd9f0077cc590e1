"""Official clients on a test server: thirty timer-heavy cases in three languages.

The same cases run on nats-server in real time, with scaled durations. To repeat them on refjs and see their times, run
``python -m tests.interop.test_test_server ROUNDS [sequential]``.
"""

import json
import statistics
import subprocess
import sys
from collections.abc import Iterator
from typing import Any, Final

import pytest

from refjs.testing.peer import RealServer, RefjsServer
from tests.support.toolchains import timer_cases

LANGUAGES: Final = ("python", "go", "javascript")
EXPECTED: Final = {
    "ack_in_time": "message 2 delivery 1",
    "unacked_returns": "message 1 delivery 2",
    "not_before_ack_wait": "message 2 delivery 1",
    "waiting_fetch": "message 1 delivery 2",
    "in_progress": "message 2 delivery 1",
    "push_fails_once": "1 1",
    "push_always_fails": "1 1 1",
    "pull_backoff": "1 1 1 1",
    "busy_worker_survives": "exists",
    "idle_consumer_is_deleted": "exists gone",
    "kv_watch_after_a_week": "new",
    "ordered_consumer_after_a_day": "message 1 delivery 1 message 2 delivery 1",
    "no_heartbeat_flood": "few",
    "connection_survives": "0",
    "request_outlives_the_jump": "answered",
    "pause_for_ten_minutes": "0 1",
    "purge_old_deletes": "0",
    "nak_with_delay": "1 2",
    "growing_nak_delays": "1 1 1 1",
    "max_deliver_advisory": "2",
    "max_ack_pending_blocks": "1 1 1 2 3",
    "slow_handler_with_backlog": "15",
    "work_queue_takeover": "1 0",
    "max_age": "2 1 0",
    "message_ttl": "2 1",
    "kv_ttl": "1 0",
    "delete_marker": "MaxAge",
    "duplicate_window": "1 2",
    "schedule_once": "0 1",
    "schedule_repeats": "3",
}


def play(language: str, url: str, mode: str, rounds: int = 1) -> list[dict[str, Any]]:
    """Run the cases of one language, and return the time and the results of each round."""
    command = [*timer_cases(language), url, mode, str(rounds)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120 + 30 * rounds, check=False)
    assert done.returncode == 0, done.stderr[-2000:]
    return [json.loads(line) for line in done.stdout.splitlines()]


@pytest.fixture(scope="module", name="url")
def _url() -> Iterator[str]:
    with RefjsServer("--testing") as server:
        yield server.url


@pytest.mark.interop
@pytest.mark.parametrize("language", LANGUAGES)
def test_the_timer_cases_pass_with_a_skipping_clock(language: str, url: str) -> None:
    """Each case gives the result that it has in real time, although no case flushes or sleeps."""
    assert [each["results"] for each in play(language, url, "concurrent")] == [EXPECTED]


@pytest.mark.slow
@pytest.mark.peer("2.15.3")
@pytest.mark.parametrize("language", LANGUAGES)
def test_the_timer_cases_pass_on_nats_server_in_real_time(language: str) -> None:
    """The expected results are those of nats-server."""
    with RealServer() as server:
        assert [each["results"] for each in play(language, server.url, "real")] == [EXPECTED]


def main(rounds: int, mode: str = "concurrent") -> None:
    """Print how many rounds pass in each language, and how long a round takes."""
    with RefjsServer("--testing") as server:
        for language in LANGUAGES:
            played = play(language, server.url, mode, rounds)
            wrong = [(name, got) for each in played for name, got in each["results"].items() if got != EXPECTED[name]]
            seconds, passed = [each["seconds"] for each in played], sum(each["results"] == EXPECTED for each in played)
            times = f"median {statistics.median(seconds):.2f} s, slowest {max(seconds):.2f} s"
            print(f"{language}: {passed} of {rounds} rounds passed; {times}", *wrong, flush=True)


if __name__ == "__main__":
    main(int(sys.argv[1]), *sys.argv[2:])
