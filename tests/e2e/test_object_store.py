"""The object store that the official Python client builds on a stream."""

import base64
import json

import pytest
from nats.aio.client import Client
from nats.js import JetStreamContext
from nats.js.api import ObjectMeta, StorageType
from nats.js.errors import APIError, ObjectNotFoundError
from nats.js.object_store import ObjectStore

from tests.e2e.conftest import Stage

DATA = bytes(number % 251 for number in range(300_000))


async def store_of(js: JetStreamContext, bucket: str) -> ObjectStore:
    """Return a new store in memory."""
    return await js.create_object_store(bucket, storage=StorageType.MEMORY)


def meta_subject(bucket: str, name: str) -> str:
    """Return the subject of the metadata of the object ``name``."""
    return f"$O.{bucket}.M.{base64.urlsafe_b64encode(name.encode()).decode()}"


@pytest.mark.req("OBJ-CFG-001", "OBJ-PUT-001", "OBJ-INF-001")
def test_put_stores_chunks_and_a_metadata_message(stage: Stage) -> None:
    """An object is stored as ordered chunks, followed by one message with its name, size and digest."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        store = await store_of(js, "put")
        config = (await js.stream_info("OBJ_put")).config
        assert config.subjects == ["$O.put.C.>", "$O.put.M.>"]
        assert (config.discard, config.allow_rollup_hdrs) == ("new", True)
        info = await store.put("big", DATA)
        state = (await js.stream_info("OBJ_put", subjects_filter=">")).state
        chunks = f"$O.put.C.{info.nuid}"
        assert state.subjects == {chunks: 3, meta_subject("put", "big"): 1}
        known = json.loads((await js.get_last_msg("OBJ_put", meta_subject("put", "big"))).data or b"")
        assert (known["name"], known["size"], known["chunks"]) == ("big", len(DATA), 3)
        assert known["digest"].startswith("SHA-256=")

    stage.play(scenario)


@pytest.mark.req("OBJ-GET-001", "OBJ-PUT-002")
def test_replacing_an_object_removes_its_old_chunks(stage: Stage) -> None:
    """A get returns the latest data, and the chunks of the previous version are removed."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        store = await store_of(js, "again")
        await store.put("x", DATA)
        assert (await store.get("x")).data == DATA
        info = await store.put("x", b"short")
        assert (await store.get("x")).data == b"short"
        state = (await js.stream_info("OBJ_again", subjects_filter=">")).state
        assert state.subjects == {f"$O.again.C.{info.nuid}": 1, meta_subject("again", "x"): 1}

    stage.play(scenario)


@pytest.mark.req("OBJ-DEL-001", "OBJ-WAT-001")
def test_delete_purges_chunks_and_leaves_a_tombstone(stage: Stage) -> None:
    """Deleting an object purges its chunks and leaves one message that marks it as deleted. A list skips it."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        store = await store_of(js, "gone")
        await store.put("x", DATA)
        await store.put("y", b"kept")
        await store.delete("x")
        with pytest.raises(ObjectNotFoundError):
            await store.get("x")
        known = json.loads((await js.get_last_msg("OBJ_gone", meta_subject("gone", "x"))).data or b"")
        assert (known["deleted"], known["size"], known["chunks"]) == (True, 0, 0)
        assert (await js.stream_info("OBJ_gone")).state.messages == 3
        assert [info.name for info in await store.list(ignore_deletes=True)] == ["y"]

    stage.play(scenario)


@pytest.mark.req("OBJ-INF-001")
def test_metadata_update_keeps_the_object_data(stage: Stage) -> None:
    """An object's description can be changed without storing its data again."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        store = await store_of(js, "named")
        before = await store.put("x", DATA)
        await store.update_meta("x", ObjectMeta(name="x", description="described"))
        info = await store.get_info("x")
        assert (info.nuid, info.description, info.size) == (before.nuid, "described", len(DATA))
        assert (await store.get("x")).data == DATA

    stage.play(scenario)


@pytest.mark.req("OBJ-SEAL-001")
def test_sealed_store_rejects_puts_and_serves_gets(stage: Stage) -> None:
    """A sealed store keeps its objects and rejects new ones."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        store = await store_of(js, "sealed")
        await store.put("x", b"1")
        await store.seal()  # type: ignore[no-untyped-call] # untyped in nats-py
        with pytest.raises(APIError):
            await store.put("y", b"2")
        assert (await store.get("x")).data == b"1"
        assert (await js.stream_info("OBJ_sealed")).config.sealed

    stage.play(scenario)


@pytest.mark.req("OBJ-LNK-001")
def test_link_resolves_to_an_object_in_another_store(stage: Stage) -> None:
    """An object's metadata can link to another object, and the client follows the link."""

    async def scenario(_client: Client, js: JetStreamContext) -> None:
        there, here = await store_of(js, "there"), await store_of(js, "here")
        await there.put("x", DATA)
        link = {"link": {"bucket": "there", "name": "x"}}
        known = {"name": "alias", "bucket": "here", "nuid": "n", "size": 0, "chunks": 0, "options": link}
        await js.publish(meta_subject("here", "alias"), json.dumps(known).encode(), headers={"Nats-Rollup": "sub"})
        assert (await here.get("alias")).data == DATA
        assert [info.name for info in await here.list()] == ["alias"]

    stage.play(scenario)
