"""The jobs of the wide benchmark. The client is the ``nats`` command, or nats-py where the command would be too slow.

A job prepares its streams, and returns a function that does a number of operations and returns their rate. A job fails
unless the server has done all the work.
"""

import asyncio
import random
import shutil
import subprocess
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count as count_from
from typing import Final, NamedTuple

from nats.js import JetStreamContext
from nats.js.errors import NoStreamResponseError

from benchmarks.cases import MeasurementError
from benchmarks.disk_use import MIB, draw_json_text, publish_messages
from benchmarks.wide.nats_command import RUN_SECONDS, read_rate, run_command
from benchmarks.wide.site import Site, Way

_STORED_BYTES: Final = 64 * MIB
_STORED_MESSAGES: Final = 80_000
_COPIED_MESSAGES: Final = 10_000
_READ_IN_ORDER: Final = 400_000
_KEYS: Final = 1000
_SUBSCRIBE_SECONDS: Final = 0.05
_STREAM: Final = "S"
_BUCKET: Final = "B"


class Load(NamedTuple):
    """The size of the messages, and the number of clients."""

    size: int
    clients: int

    @property
    def stored(self) -> int:
        """The number of messages in the stream that the readers share, and the most that one run may use."""
        return min(_STORED_MESSAGES, _STORED_BYTES // self.size)


type Run = Callable[[int], float]


class Job(NamedTuple):
    """One line of the table."""

    name: str
    prepare: Callable[[Site, Load, Way], Run]
    way: Way = Way.DIRECT
    has_sizes: bool = True
    has_clients: bool = True
    has_count: bool = True
    """False if every run does the same work, such as the backup of a whole stream."""


def _build_bench(command: Sequence[str], load: Load, count: int, *arguments: str) -> list[str]:
    sizes = ("--msgs", str(count), "--size", str(load.size), "--clients", str(load.clients))
    return [*command, "bench", *arguments, *sizes, "--no-progress"]


def _run_bench(command: Sequence[str], load: Load, count: int, *arguments: str) -> float:
    return read_rate(run_command(_build_bench(command, load, count, *arguments)))


def _time_call(call: Callable[[], object], count: int = 1) -> float:
    started = time.perf_counter()
    call()
    return count / (time.perf_counter() - started)


def _store_messages(site: Site, stream: str, size: int, count: int) -> None:
    client = site.connect(site.find_leader(stream))
    site.wait(publish_messages(client, stream, size, count))
    site.wait(client.close())
    site.await_messages(stream, count)


def _share_stream(site: Site, load: Load) -> str:
    """Return a stream of ``load.stored`` messages. It is filled once, because that takes nats-server many seconds."""
    name = f"FULL{load.size}"
    if name not in site.kept:
        site.create_stream(name, subjects=[name], allow_direct=True)
        _store_messages(site, name, load.size, load.stored)
        site.kept.add(name)
    return name


# -- Core NATS -------------------------------------------------------------------------------------------------------


@contextmanager
def _start_listener(command: Sequence[str], ready: str) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            assert process.stdout is not None
            next((line for line in process.stdout if ready in line), None)
            time.sleep(_SUBSCRIBE_SECONDS)  # The line can precede the subscription.
            yield process
        finally:
            process.kill()


def _deliver_to_subscriber(site: Site, load: Load, way: Way) -> Run:
    """Several publishers send to one subscriber, which is on another server in a cluster."""
    far = site.build_command(way if site.replicas == 1 else Way.FOLLOWER)

    def run(count: int) -> float:
        with _start_listener(_build_bench(far, load._replace(clients=1), count, "sub", "core"), "expecting") as reader:
            _run_bench(site.build_command(way), load, count, "pub", "core")
            try:
                return read_rate(reader.communicate(timeout=RUN_SECONDS)[0])
            except subprocess.TimeoutExpired as error:
                raise MeasurementError("the subscriber did not receive every message") from error

    return run


def _request_from_service(site: Site, load: Load, way: Way) -> Run:
    far = site.build_command(way if site.replicas == 1 else Way.FOLLOWER)

    def run(count: int) -> float:
        with _start_listener([*far, "bench", "service", "serve", "core"], "Starting"):
            return _run_bench(site.build_command(way), load, count, "service", "request", "core")

    return run


# -- streams and consumers -------------------------------------------------------------------------------------------


def _publish(*arguments: str, **config: object) -> Callable[[Site, Load, Way], Run]:
    def prepare(site: Site, load: Load, way: Way) -> Run:
        site.create_stream(_STREAM, subjects=["s", "s.>"], **config)
        command = site.build_command(way, _STREAM)

        def run(count: int) -> float:
            before = site.read_state(_STREAM)["last_seq"]
            rate = _run_bench(command, load, count, "js", "pub", *arguments, "s", "--stream", _STREAM)
            if (stored := site.read_state(_STREAM)["last_seq"] - before) != count:
                raise MeasurementError(f"{stored} of {count} messages were stored")
            return rate

        return run

    return prepare


def _create_consumer(site: Site, stream: str, name: str) -> None:
    config = {"durable_name": name, "ack_policy": "explicit", "max_ack_pending": 20_000}
    site.ask(f"CONSUMER.CREATE.{stream}.{name}", stream_name=stream, config=config)


def _consume(*arguments: str) -> Callable[[Site, Load, Way], Run]:
    def prepare(site: Site, load: Load, way: Way) -> Run:
        stream = _share_stream(site, load)
        command = site.build_command(way, stream)

        def run(count: int) -> float:
            _create_consumer(site, stream, "C")
            rate = _run_bench(command, load, count, "js", *arguments, "--stream", stream, "--consumer", "C")
            site.ask(f"CONSUMER.DELETE.{stream}.C")
            return rate

        return run

    return prepare


def _read_in_order(site: Site, load: Load, way: Way) -> Run:
    """Each client reads the same messages. They are too many for the last prefetched batch to matter."""
    stream, count = _share_stream(site, load), min(load.stored, _READ_IN_ORDER // load.clients)
    command = site.build_command(way, stream)
    return lambda _: _run_bench(command, load, count, "js", "ordered", "--stream", stream)


def _get_messages(mode: str) -> Callable[[Site, Load, Way], Run]:
    def prepare(site: Site, load: Load, way: Way) -> Run:
        stream = _share_stream(site, load)
        command = site.build_command(way, stream)
        return lambda count: _run_bench(command, load, count // load.clients, "js", "get", mode, "--stream", stream)

    return prepare


def _receive_pushed(site: Site, load: Load, way: Way) -> Run:
    stream = _share_stream(site, load)
    command = [*site.build_command(way, stream), "subscribe", "--stream", stream, "--all", "--subjects-only"]
    return lambda _: _time_call(partial(run_command, [*command, "--count", str(load.stored)]), load.stored)


def _drain(retention: str) -> Callable[[Site, Load, Way], Run]:
    """Return a job whose acks remove the messages."""

    def prepare(site: Site, load: Load, way: Way) -> Run:
        site.create_stream(_STREAM, subjects=[_STREAM], retention=retention)
        _create_consumer(site, _STREAM, "C")
        command = site.build_command(way, _STREAM)

        def run(count: int) -> float:
            _store_messages(site, _STREAM, load.size, count)
            started = time.perf_counter()
            _run_bench(command, load, count, "js", "fetch", "--batch", "100", "--stream", _STREAM, "--consumer", "C")
            site.await_messages(_STREAM, 0)
            return count / (time.perf_counter() - started)

        return run

    return prepare


def _copy(field: str) -> Callable[[Site, Load, Way], Run]:
    def prepare(site: Site, load: Load, _way: Way) -> Run:
        stream, count = _share_stream(site, load), min(load.stored, _COPIED_MESSAGES)

        def run(_count: int) -> float:
            origin = {"name": stream, "opt_start_seq": load.stored - count + 1}
            started = time.perf_counter()
            site.create_stream(_STREAM, **{field: origin if field == "mirror" else [origin]})
            site.await_messages(_STREAM, count)
            rate = count / (time.perf_counter() - started)
            site.delete_streams()
            return rate

        return run

    return prepare


def _back_up(site: Site, load: Load, way: Way) -> Run:
    stream, folder = _share_stream(site, load), site.folder / "backup"
    command = [*site.build_command(way, stream), "backup", "stream", stream, str(folder), "--no-progress"]

    def run(_count: int) -> float:
        shutil.rmtree(folder, ignore_errors=True)
        return _time_call(partial(run_command, command), load.stored)

    return run


def _restore(site: Site, load: Load, way: Way) -> Run:
    _back_up(site, load, way)(1)
    stream = _share_stream(site, load)
    command = [*site.build_command(way), "backup", "restore", "stream", str(site.folder / "backup"), "--no-progress"]

    def run(_count: int) -> float:
        site.ask(f"STREAM.DELETE.{stream}")
        site.kept.remove(stream)
        rate = _time_call(partial(run_command, command), load.stored)
        site.await_messages(stream, load.stored)
        site.kept.add(stream)
        return rate

    return run


# -- buckets and object stores ---------------------------------------------------------------------------------------


def _put_keys(site: Site, load: Load, way: Way) -> Run:
    run_command([*site.build_command(Way.DIRECT), "kv", "add", _BUCKET, "--replicas", str(site.replicas)])
    command = site.build_command(way, f"KV_{_BUCKET}")
    flags = ("--bucket", _BUCKET, "--replicas", str(site.replicas))
    return lambda count: _run_bench(command, load, count, "kv", "put", *flags)


def _get_keys(site: Site, load: Load, way: Way) -> Run:
    _put_keys(site, load._replace(clients=1), way)(_KEYS)
    command = site.build_command(way, f"KV_{_BUCKET}")
    return lambda count: _run_bench(command, load, count, "kv", "get", "--bucket", _BUCKET, "--randomize", str(_KEYS))


def _create_object_store(site: Site, way: Way) -> list[str]:
    run_command([*site.build_command(Way.DIRECT), "object", "add", _BUCKET, "--replicas", str(site.replicas)])
    return [*site.build_command(way, f"OBJ_{_BUCKET}"), "object"]


def _put_file(site: Site, _load: Load, way: Way) -> Run:
    file = site.folder / "file"
    file.write_bytes(random.Random(0).randbytes(_STORED_BYTES))
    command = [*_create_object_store(site, way), "put", _BUCKET, str(file), "--name", "file", "-f", "--no-progress"]
    return lambda _: _time_call(partial(run_command, command))


def _get_file(site: Site, load: Load, way: Way) -> Run:
    _put_file(site, load, way)(1)
    flags = ("--output", str(site.folder / "copy"), "-f", "--no-progress")
    command = [*site.build_command(way, f"OBJ_{_BUCKET}"), "object", "get", _BUCKET, "file", *flags]
    return lambda _: _time_call(partial(run_command, command))


# -- the jobs of nats-py ---------------------------------------------------------------------------------------------


def _repeat(site: Site, load: Load, stream: str, operate: Callable[[JetStreamContext, str], Awaitable[None]]) -> Run:
    """Return a run in which each client does one operation after the other, each with a new name."""
    numbers = count_from()

    async def work(context: JetStreamContext, count: int) -> None:
        for _ in range(count):
            await operate(context, f"N{next(numbers)}")

    async def work_together(contexts: list[JetStreamContext], count: int) -> None:
        await asyncio.gather(*[work(each, count // load.clients) for each in contexts])

    def run(count: int) -> float:
        leader = site.find_leader(stream)
        clients = [site.connect(leader) for _ in range(load.clients)]
        contexts = [each.jetstream(timeout=RUN_SECONDS) for each in clients]
        try:
            return _time_call(lambda: site.wait(work_together(contexts, count)), count)
        finally:
            for client in clients:
                site.wait(client.close())

    return run


def _put_and_get_objects(site: Site, load: Load, way: Way) -> Run:
    _create_object_store(site, way)
    data = draw_json_text(load.size)[: load.size]

    async def put_and_get(context: JetStreamContext, name: str) -> None:
        store = await context.object_store(_BUCKET)
        await store.put(name, data)
        if (await store.get(name)).data != data:
            raise MeasurementError("an object has changed")

    return _repeat(site, load, f"OBJ_{_BUCKET}", put_and_get)


def _create_and_delete_streams(site: Site, load: Load, _way: Way) -> Run:
    async def create_and_delete(context: JetStreamContext, name: str) -> None:
        await context.add_stream(name=name, subjects=[name], num_replicas=site.replicas)
        with suppress(NoStreamResponseError):  # A nats-server cluster can answer before its routes know the subject.
            await context.publish(name, b"first")
        await context.delete_stream(name)

    return _repeat(site, load, "", create_and_delete)


def _create_and_delete_consumers(site: Site, load: Load, _way: Way) -> Run:
    site.create_stream(_STREAM, subjects=[_STREAM])

    async def create_and_delete(context: JetStreamContext, name: str) -> None:
        await context.add_consumer(_STREAM, durable_name=name)
        await context.delete_consumer(_STREAM, name)

    return _repeat(site, load, _STREAM, create_and_delete)


_PUBLISH_AND_WAIT: Final = _publish("sync")
_PUBLISH_AHEAD: Final = _publish("async")
_CONSUME: Final = _consume("consume")

JOBS: Final = (
    Job("Core NATS: `pub` to `sub`", _deliver_to_subscriber),
    Job("Core NATS: request", _request_from_service),
    Job("`js pub sync`", _PUBLISH_AND_WAIT),
    Job("`js pub async`", _PUBLISH_AHEAD),
    Job("`js pub async` with message IDs", _publish("async", "--dedup")),
    Job("`js pub async` to many subjects", _publish("async", "--multisubject")),
    Job("`js pub async` at `max_msgs`", _publish("async", max_msgs=_KEYS)),
    Job("`js pub async` to memory", _publish("async", storage="memory")),
    Job("`js pub atomic`", _publish("atomic", "--batch", "50", allow_atomic=True)),
    Job("`js pub fast`", _publish("fast", allow_batched=True)),
    Job("`js consume`", _CONSUME),
    Job("`js consume` with confirmed acks", _consume("consume", "--doubleack")),
    Job("`js fetch` of ten", _consume("fetch", "--batch", "10")),
    Job("`js ordered`", _read_in_order, has_count=False),
    Job("push consumer", _receive_pushed, has_clients=False, has_count=False),
    Job("`js get sync`", _get_messages("sync")),
    Job("`js get batch`", _get_messages("batch")),
    Job("drain a work queue", _drain("workqueue")),
    Job("drain an interest stream", _drain("interest")),
    Job("`kv put`", _put_keys),
    Job("`kv get`", _get_keys),
    Job("put and get objects", _put_and_get_objects),
    Job("put a file of 64 MiB", _put_file, has_sizes=False, has_clients=False, has_count=False),
    Job("get a file of 64 MiB", _get_file, has_sizes=False, has_clients=False, has_count=False),
    Job("mirror", _copy("mirror"), has_clients=False, has_count=False),
    Job("source", _copy("sources"), has_clients=False, has_count=False),
    Job("backup", _back_up, has_clients=False, has_count=False),
    Job("restore", _restore, has_clients=False, has_count=False),
    Job("create and delete streams", _create_and_delete_streams, has_sizes=False),
    Job("create and delete consumers", _create_and_delete_consumers, has_sizes=False),
    Job("follower: `js pub sync`", _PUBLISH_AND_WAIT, Way.FOLLOWER),
    *(
        Job(f"{way.value}: {name}", prepare, way)
        for way in (Way.TLS, Way.WEBSOCKET, Way.LEAF)
        for name, prepare in (("`js pub async`", _PUBLISH_AHEAD), ("`js consume`", _CONSUME))
    ),
)
