"""``whatif`` reads configuration files and stream and consumer info, and never repeats a secret.

The JSON files in ``files`` were printed by version 0.5.1 of the ``nats`` command for nats-server 2.15.4.
"""

import json
import subprocess
from pathlib import Path
from typing import Final

import pytest

from refjs.core.types.units import MINUTE, SECOND
from refjs.testing.peer import RealServer
from sim.whatif.inputs import FILE_BYTES_MAX, read_stream_settings
from sim.whatif.settings import BadSettingsError, Consumer, Settings, format_short_duration
from tests.sim.whatif.input_files import FILES, info, read
from tests.support import toolchains

SECRET: Final = "hunter2"


def test_a_helm_file_and_the_output_of_the_nats_command_are_read() -> None:
    """Unset variables and missing certificates do no harm, and every other setting is listed by name only."""
    ((settings, notes),) = read_stream_settings(
        FILES / name for name in ("helm.conf", "stream.json", "consumer.json", "push.json")
    )

    assert (settings.servers, settings.sync_interval, settings.num_replicas) == (3, 2 * MINUTE, 3)
    assert settings.average_rate == pytest.approx(93.8, abs=0.1)
    pull, push = settings.consumers
    assert pull == Consumer("billing", "explicit", 30 * SECOND)
    assert (push.is_push, push.ack_wait, push.backoff[1], push.max_deliver) == (True, MINUTE, 174 * SECOND, 20)
    assert {"tls", "accounts", "cluster.authorization"} <= set(notes.ignored[str(FILES / "helm.conf")])
    assert json.loads(settings.server_config)["jetstream"]["max_file_store"] == 10 << 30
    assert "max_age" in notes.ignored[str(FILES / "stream.json")]
    assert SECRET not in repr((settings, notes))


def test_includes_and_variables_are_resolved(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A setting can come from an included file, a variable or the environment."""
    (tmp_path / "js.conf").write_text("EVERY: 10\njetstream { Sync: $EVERY }")
    monkeypatch.setenv("WHATIF_SYNC", "always")

    assert read(tmp_path, "include ./js.conf")[0].sync_interval == 10 * SECOND
    assert read(tmp_path, "jetstream { sync_interval: $WHATIF_SYNC }")[0].sync_interval == 0


def test_settings_with_unset_variables_are_left_out(tmp_path: Path) -> None:
    """A server would reject the placeholder as a size, and two users with it as their name."""
    users = "users: [{user: $NO_NAME}, {user: $NO_NAME}, {user: app, password: $NO_PASSWORD}]"
    settings, notes = read(tmp_path, f"max_payload: $NO_SIZE, ping_max: 3, accounts {{A {{jetstream: true, {users}}}}}")

    accounts = {"A": {"jetstream": True, "users": [{"user": "app"}]}}
    assert json.loads(settings.server_config) == {"ping_max": 3, "accounts": accounts}
    assert list(notes.ignored.values()) == [["max_payload"]]


def routes(count: int) -> str:
    """Return a configuration with ``count`` routes."""
    return f"cluster {{ routes: [{', '.join(f'nats://s{number}:6222' for number in range(count))}] }}"


@pytest.mark.parametrize(
    ("texts", "servers"),
    [
        ((), 3),
        (("jetstream: enabled",), 1),
        ((routes(1),), 3),
        ((routes(2),), 3),
        ((routes(4),), 5),
        ((routes(5),), 5),
        ((routes(3),) * 4, 4),
        ((routes(5),) * 2, 5),
        ((routes(20),), 9),
        ((info("stream", num_replicas=1),), 3),
        ((routes(1), info("stream", num_replicas=5)), 5),
        (('{"config": {"name": "S"}, "cluster": {"leader": "n1"}}',), 1),
    ],
)
def test_the_cluster_size_is_inferred(tmp_path: Path, texts: tuple[str, ...], servers: int) -> None:
    """The routes, the number of files and the stream's replicas all count."""
    assert read(tmp_path, *texts)[0].servers == servers


@pytest.mark.parametrize(
    ("texts", "warning"),
    [
        (('jetstream {sync_interval: "1h"}',), "`sync_interval` is simulated as 10m"),
        (("jetstream {sync_interval: always}", "jetstream {}"), "differ in `sync_interval`"),
        (("port: 1, max_payload: 1M", "port: 1, max_payload: 2M"), "differ in their limits"),
        ((info("stream", retention="workqueue"),), "`retention` is simulated as `limits`"),
        ((info("stream", num_replicas=1, persist_mode="async"),), "`persist_mode: async` is not simulated"),
        ((info("stream", mirror={"name": "X"}),), "`mirror` and `sources` are not simulated"),
        ((info("stream"), info("consumer", num_replicas=1)), "fewer replicas than its stream"),
        ((info("stream"), info("consumer", durable_name="")), "fewer replicas than its stream"),
        ((info("stream"), info("consumer", ack_wait=3_600 * SECOND)), "`ack_wait` of billing is simulated as 10m"),
    ],
)
def test_a_setting_that_is_not_simulated_gets_a_warning(tmp_path: Path, texts: tuple[str, ...], warning: str) -> None:
    """The report says so if a setting could change an answer but is not simulated as written."""
    (only,) = (each for each in read(tmp_path, *texts)[1].warnings if "this bug of nats-server" not in each)

    assert warning in only


@pytest.mark.parametrize(
    ("texts", "problem"),
    [
        ((f'port: 1\npassword: "{SECRET}\\q"',), "syntax error on line 2"),
        ((f"port: 1\nusers: [{SECRET} {SECRET}]",), "syntax error"),
        ((f"port: 1\n{SECRET}",), "syntax error"),
        (("port: 1\ntoken: 99999999999999999999999",), "syntax error on line 2;"),
        (("include ./file1", f"token: [{SECRET} x]"), "file1, which"),
        (("include ./missing.conf",), "missing.conf: no such file"),
        (("include ./file0",), "includes itself"),
        ((f"jetstream {{sync_interval: {SECRET}}}",), 'must be "always" or a duration'),
        ((f"jetstream {{sync_interval: ${SECRET}}}",), "environment variable that is not set"),
        (("jetstream: disabled",), "disables JetStream"),
        (("jetstream {enabled: false}",), "disables JetStream"),
        (("",), "is neither"),
        ((f'{{"token": "{SECRET}"}}',), "is neither"),
        ((info("stream")[:-5],), "not valid JSON"),
        ((info("stream", storage=SECRET),), "storage: unknown value"),
        ((info("stream", num_replicas=7),), "num_replicas: must be at most 5"),
        ((info("consumer").replace("stream_name", "other"),), "has no `stream_name`"),
        ((info("consumer").replace("ORDERS", "A\\nB"),), "describes a consumer of A"),
        ((info("consumer"),), "also pass the output of `nats stream info --json`"),
        ((info("stream"), info("consumer", ack_wait="30s")), "ack_wait: expected"),
        ((info("stream"), info("push", max_deliver=2)), "a server would reject the consumer"),
        ((info("stream"), *[info("consumer")] * 6), "at most 5 consumers"),
    ],
)
def test_bad_input_gets_one_sentence_without_secrets(tmp_path: Path, texts: tuple[str, ...], problem: str) -> None:
    """The message says what is wrong, and quotes no value from the file."""
    with pytest.raises(BadSettingsError) as raised:
        read(tmp_path, *texts)

    assert problem in str(raised.value)
    assert not any(text in str(raised.value) for text in (SECRET, "99999999", "\n"))


def test_unreadable_files_and_too_few_servers_are_refused(tmp_path: Path) -> None:
    """A missing file, a huge file and an impossible cluster size are invalid input."""
    with pytest.raises(BadSettingsError, match="cannot read"):
        read_stream_settings([tmp_path / "missing"])
    with pytest.raises(BadSettingsError, match="larger than 16 MiB"):
        read(tmp_path, " " * (FILE_BYTES_MAX + 1))
    with pytest.raises(BadSettingsError, match="--servers is too small"):
        read(tmp_path, info("stream"), servers=2)


def test_duration_text_drops_zero_units() -> None:
    """Only units that are zero are dropped."""
    assert [format_short_duration(each * SECOND) for each in (10, 90, 120, 600, 3_600)] == [
        "10s",
        "1m30s",
        "2m",
        "10m",
        "1h",
    ]


@pytest.mark.interop
@pytest.mark.peer
def test_fresh_output_of_the_nats_command_is_read(tmp_path: Path) -> None:
    """The files need no editing after ``nats stream info --json`` and ``nats consumer info --json``."""
    with RealServer() as server:

        def nats(words: str) -> str:
            command = [toolchains.nats_command(), "--no-context", "-s", server.url, *words.split()]
            return subprocess.run(command, check=True, capture_output=True, text=True, timeout=60).stdout

        nats("stream add S --subjects s --storage memory --dupe-window 10s --defaults")
        nats("consumer add S C --pull --ack all --wait 7s --max-pending 5 --defaults")
        settings, _ = read(tmp_path, nats("stream info S --json"), nats("consumer info S C --json"))

    consumer = Consumer("C", "all", 7 * SECOND, max_ack_pending=5)
    assert settings == Settings("S", 1, 2 * MINUTE, 1, "memory", 10 * SECOND, (consumer,))
