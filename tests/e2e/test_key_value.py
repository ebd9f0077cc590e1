"""The key-value store that the official Python client builds on a stream."""

import asyncio
import json

import pytest
from nats.aio.client import Client
from nats.js import JetStreamContext
from nats.js.api import StorageType, StreamConfig, StreamSource, SubjectTransform
from nats.js.errors import APIError, KeyNotFoundError, KeyWrongLastSequenceError, NoKeysError
from nats.js.kv import KeyValue

from tests.e2e.conftest import Stage
from tests.support.waiting import until_async

WAIT = 30.0


async def next_update(watcher: KeyValue.KeyWatcher) -> KeyValue.Entry | None:
    """Return the next update. None marks the end of the initial values."""
    update = await asyncio.wait_for(watcher._updates.get(), WAIT)
    assert update is None or isinstance(update, KeyValue.Entry)
    return update


@pytest.mark.req("KV-KEY-001", "KV-PUT-001", "KV-GET-001", "KV-STA-001")
def test_get_returns_the_latest_value_and_revision(stage: Stage) -> None:
    """A key holds the value that was put last, and its revision counts every put in the bucket."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        bucket = await js.create_key_value(bucket="basic", storage=StorageType.MEMORY)
        assert await bucket.put("colour", b"red") == 1
        assert await bucket.put("size", b"10") == 2
        assert await bucket.put("colour", b"blue") == 3
        entry = await bucket.get("colour")
        assert (entry.value, entry.revision) == (b"blue", 3)
        with pytest.raises(KeyNotFoundError):
            await bucket.get("weight")
        status = await bucket.status()
        assert (status.bucket, status.values) == ("basic", 2)

    stage.play(scenario)


@pytest.mark.req("KV-PUT-002", "KV-PUT-003")
def test_create_and_update_check_the_revision(stage: Stage) -> None:
    """A key can be created only once, and an update needs its current revision."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        bucket = await js.create_key_value(bucket="guarded", storage=StorageType.MEMORY)
        revision = await bucket.create("k", b"1")
        with pytest.raises(KeyWrongLastSequenceError):
            await bucket.create("k", b"again")
        assert await bucket.update("k", b"2", last=revision) == 2
        with pytest.raises(KeyWrongLastSequenceError):
            await bucket.update("k", b"3", last=revision)
        assert (await bucket.get("k")).value == b"2"

    stage.play(scenario)


@pytest.mark.req("KV-DEL-001", "KV-DEL-003", "KV-WAT-002")
def test_delete_keeps_history_and_purge_removes_it(stage: Stage) -> None:
    """Deleting leaves the history, purging removes it, and a deleted key can be created again."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        bucket = await js.create_key_value(bucket="history", history=5, storage=StorageType.MEMORY)
        for value in (b"1", b"2", b"3"):
            await bucket.put("k", value)
        assert [entry.value for entry in await bucket.history("k")] == [b"1", b"2", b"3"]
        await bucket.delete("k")
        with pytest.raises(KeyNotFoundError):
            await bucket.get("k")
        assert [entry.operation for entry in await bucket.history("k")] == [None, None, None, "DEL"]
        await bucket.create("k", b"4")
        await bucket.purge("k")
        assert [entry.operation for entry in await bucket.history("k")] == ["PURGE"]

    stage.play(scenario)


@pytest.mark.req("KV-WAT-003")
def test_keys_lists_only_keys_with_a_value(stage: Stage) -> None:
    """The list of keys has only the keys that currently have a value."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        bucket = await js.create_key_value(bucket="keys", storage=StorageType.MEMORY)
        with pytest.raises(NoKeysError):
            await bucket.keys()
        for key in ("a", "b.c", "d"):
            await bucket.put(key, b"x")
        await bucket.delete("d")
        assert sorted(await bucket.keys()) == ["a", "b.c"]

    stage.play(scenario)


@pytest.mark.req("KV-WAT-001", "KV-WAT-002")
def test_watcher_gets_current_values_then_updates(stage: Stage) -> None:
    """A watcher gets the current values, then an end marker, then every change."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        bucket = await js.create_key_value(bucket="watched", storage=StorageType.MEMORY)
        await bucket.put("lamp.kitchen", b"off")
        await bucket.put("lamp.hall", b"on")
        watcher = await bucket.watch("lamp.*")
        seen = [await next_update(watcher) for _ in range(3)]
        assert [entry.key if entry else None for entry in seen] == ["lamp.kitchen", "lamp.hall", None]
        await bucket.put("door", b"open")
        await bucket.put("lamp.kitchen", b"on")
        await bucket.delete("lamp.hall")
        changes = [await next_update(watcher) for _ in range(2)]
        assert [(e.key, e.value, e.operation) for e in changes if e] == [
            ("lamp.kitchen", b"on", None),
            ("lamp.hall", b"", "DEL"),
        ]

    stage.play(scenario)


def test_recreated_bucket_is_empty(stage: Stage) -> None:
    """A deleted bucket's keys are gone, and its name can be used again."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        bucket = await js.create_key_value(bucket="gone", storage=StorageType.MEMORY)
        await bucket.put("k", b"1")
        assert await js.delete_key_value("gone")
        again = await js.create_key_value(bucket="gone", storage=StorageType.MEMORY)
        with pytest.raises(KeyNotFoundError):
            await again.get("k")

    stage.play(scenario)


@pytest.mark.req("KV-CFG-001", "KV-CFG-002", "KV-CFG-005")
def test_bucket_is_backed_by_a_stream_with_kv_settings(stage: Stage) -> None:
    """A bucket is a stream with specific settings, and a list of buckets finds it by its subjects."""

    async def scenario(client: Client, js: JetStreamContext) -> None:
        await js.create_key_value(bucket="plain", history=7, storage=StorageType.MEMORY, direct=True)
        await js.add_stream(name="KV", subjects=["other"])
        config = (await js.stream_info("KV_plain")).config
        assert (config.subjects, config.max_msgs_per_subject) == (["$KV.plain.>"], 7)
        assert (config.discard, config.allow_rollup_hdrs, config.deny_delete, config.allow_direct) == (
            "new",
            True,
            True,
            True,
        )
        answer = await client.request("$JS.API.STREAM.NAMES", b'{"subject":"$KV.*.>"}', WAIT)
        assert json.loads(answer.data)["streams"] == ["KV_plain"]

    stage.play(scenario)


@pytest.mark.req("KV-CFG-004")
def test_put_beyond_the_history_drops_the_oldest_value(stage: Stage) -> None:
    """A put beyond a key's history, or into a bucket that is full, replaces that key's oldest value."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        bucket = await js.create_key_value(bucket="full", history=2, storage=StorageType.MEMORY)
        for value in (b"1", b"2", b"3"):
            await bucket.put("k", value)
        assert [entry.value for entry in await bucket.history("k")] == [b"2", b"3"]
        config = (await js.stream_info("KV_full")).config
        config.max_msgs = 2
        await js.update_stream(config)
        await bucket.put("k", b"4")
        assert [entry.value for entry in await bucket.history("k")] == [b"3", b"4"]
        with pytest.raises(APIError):
            await bucket.put("other", b"1")

    stage.play(scenario)


@pytest.mark.req("KV-CFG-003", "KV-PUT-004")
def test_per_key_ttl_is_accepted_and_stored(stage: Stage) -> None:
    """A bucket with delete markers accepts keys with a TTL, and stores the TTL header."""

    async def scenario(client: Client, js: JetStreamContext) -> None:
        bucket = await js.create_key_value(bucket="short", storage=StorageType.MEMORY)
        config = (await js.stream_info("KV_short")).config
        request = {**config.as_dict(), "allow_msg_ttl": True, "subject_delete_marker_ttl": 5 * 10**9}
        answer = await client.request("$JS.API.STREAM.UPDATE.KV_short", json.dumps(request).encode(), WAIT)
        assert "error" not in json.loads(answer.data)
        watcher = await bucket.watchall()
        assert await next_update(watcher) is None
        await js.publish("$KV.short.k", b"1", headers={"Nats-TTL": "never"})
        first = await next_update(watcher)  # The bucket keeps one value, so the next publish removes this one.
        await js.publish("$KV.short.k", b"2", headers={"Nats-TTL": "1h"})
        second = await next_update(watcher)
        assert first is not None
        assert second is not None
        assert (first.value, second.value) == (b"1", b"2")
        stored = await js.get_msg("KV_short", 2)
        assert stored.headers == {"Nats-TTL": "1h"}

    stage.play(scenario)


@pytest.mark.req("KV-GET-001", "KV-GET-002", "KV-CNS-001")
def test_direct_get_of_a_key_returns_its_metadata_headers(stage: Stage) -> None:
    """A direct get of a key returns its stream, subject, sequence and time, and the operation that deleted it."""

    async def scenario(client: Client, js: JetStreamContext) -> None:
        bucket = await js.create_key_value(bucket="direct", storage=StorageType.MEMORY, direct=True)
        await bucket.put("k", b"1")
        await bucket.delete("k")
        message = await client.request("$JS.API.DIRECT.GET.KV_direct.$KV.direct.k", b"", WAIT)
        assert message.headers is not None
        assert sorted(message.headers) == [
            "KV-Operation",
            "Nats-Sequence",
            "Nats-Stream",
            "Nats-Subject",
            "Nats-Time-Stamp",
        ]
        assert (message.headers["Nats-Sequence"], message.headers["KV-Operation"]) == ("2", "DEL")
        by_leader = await js.get_last_msg("KV_direct", "$KV.direct.k")
        assert by_leader.seq == 2
        missing = await client.request("$JS.API.DIRECT.GET.KV_direct.$KV.direct.none", b"", WAIT)
        assert missing.headers is not None
        assert missing.headers["Status"] == "404"

    stage.play(scenario)


@pytest.mark.req("KV-PRG-001")
def test_purge_deletes_removes_only_deleted_keys(stage: Stage) -> None:
    """Purging deleted keys keeps the live values and removes every message of the deleted keys."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        bucket = await js.create_key_value(bucket="tidy", history=3, storage=StorageType.MEMORY)
        for key in ("a", "b", "c"):
            await bucket.put(key, b"1")
        await bucket.delete("a")
        await bucket.purge("b")
        await bucket.purge_deletes(olderthan=0)
        state = (await js.stream_info("KV_tidy", subjects_filter=">")).state
        assert state.subjects == {"$KV.tidy.c": 1}

    stage.play(scenario)


@pytest.mark.req("KV-CFG-006", "STR-SRC-001", "STR-MIR-001")
def test_bucket_can_be_sourced_and_mirrored(stage: Stage) -> None:
    """A bucket that sources another has the keys under its own subjects. A mirror keeps the origin's subjects."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        origin = await js.create_key_value(bucket="origin", history=5)
        await origin.put("colour", b"red")
        transform = SubjectTransform(src="$KV.origin.>", dest="$KV.copy.>")
        source = StreamSource(name="KV_origin", subject_transforms=[transform])
        shape = StreamConfig(max_msgs_per_subject=5, allow_rollup_hdrs=True, allow_direct=True)
        await js.add_stream(shape, name="KV_copy", subjects=["$KV.copy.>"], sources=[source])
        await js.add_stream(shape, name="KV_twin", mirror=StreamSource(name="KV_origin"), mirror_direct=True)
        copy = await js.key_value("copy")
        watcher = await copy.watchall()
        await origin.put("colour", b"blue")
        await origin.delete("colour")
        seen: list[tuple[str | None, bytes | None]] = []
        while len(seen) < 3:
            entry = await next_update(watcher)
            if entry is not None:
                seen.append((entry.operation, entry.value))
        assert seen == [(None, b"red"), (None, b"blue"), ("DEL", b"")]
        with pytest.raises(KeyNotFoundError):
            await copy.get("colour")
        await copy.put("size", b"10")
        assert (await copy.get("size")).value == b"10"

        async def is_copied() -> bool:
            return (await js.stream_info("KV_twin")).state.last_seq == 3

        await until_async(is_copied, seconds=30)
        last = await js.get_last_msg("KV_twin", "$KV.origin.colour")
        assert (last.seq, (last.headers or {}).get("KV-Operation")) == (3, "DEL")

    stage.play(scenario)


@pytest.mark.req("KV-DEL-002", "STR-SDM-005")
def test_delete_markers_are_read_as_del_or_purge(stage: Stage) -> None:
    """The marker reason Remove is read as a delete. The reasons Purge and MaxAge are read as a purge."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        bucket = await js.create_key_value(bucket="marked", storage=StorageType.MEMORY)
        for reason in ("Remove", "Purge", "MaxAge"):
            await js.publish(f"$KV.marked.{reason}", headers={"Nats-Marker-Reason": reason})
        watcher = await bucket.watchall()
        updates = [await next_update(watcher) for _ in range(3)]
        assert [each.operation for each in updates if each is not None] == ["DEL", "PURGE", "PURGE"]

    stage.play(scenario)
