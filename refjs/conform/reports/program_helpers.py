"""The helpers of a reproduction program, which gets a copy of those that it uses. They need only Python 3.9."""

from __future__ import annotations

import atexit
import base64
import json
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import datetime, timezone
from itertools import permutations
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

ABSENT = "nothing"
DELIVERIES: list[Any] = []


def wait_for(condition: Callable[[], object], seconds: float = 5) -> bool:
    """Wait until ``condition`` holds, and return whether it did in time."""
    end = time.monotonic() + seconds
    while not (holds := bool(condition())) and time.monotonic() < end:
        time.sleep(0.01)
    return holds


def pick(value: Any, *path: str | int) -> Any:
    """Return the part of ``value`` at ``path``."""
    try:
        return pick(value[path[0]], *path[1:]) if path else value
    except (LookupError, TypeError):
        return ABSENT


def list_differences(got: Any, expected: Any, place: str = "") -> Iterator[str]:
    """Compare a value with a pattern. An object may have further fields, and a key such as $regex is an operator."""
    if isinstance(expected, dict) and not any(name in OPERATORS for name in expected) and isinstance(got, dict):
        for name, each in expected.items():
            yield from list_differences(got.get(name, ABSENT), each, f"{place}.{name}")
    elif isinstance(expected, list) and isinstance(got, list) and len(got) == len(expected):
        for index, each in enumerate(expected):
            yield from list_differences(got[index], each, f"{place}[{index}]")
    else:
        with suppress(KeyError, TypeError, ValueError, AttributeError):
            if got == expected or (expected and all(OPERATORS[name](got, each) for name, each in expected.items())):
                return
        yield f"{place}\n    got:      {got!r}\n    expected: {expected!r}"


def matches(got: Any, expected: Any) -> bool:
    """Return whether a value matches a pattern."""
    return not any(list_differences(got, expected))


OPERATORS: dict[str, Callable[[Any, Any], object]] = {
    "$absent": lambda got, _: got in (ABSENT, None),
    "$any": lambda got, _: got not in (ABSENT, None),
    "$regex": lambda got, regex: re.fullmatch(regex, got, re.DOTALL),
    "$range": lambda got, ends: (
        (ends[0] is None or ends[0] <= float(got)) and (ends[1] is None or float(got) <= ends[1])
    ),
    "$size": lambda got, size: matches(len(got), size),
    "$one_of": lambda got, choices: any(matches(got, each) for each in choices),
    "$tokens": lambda got, tokens: matches(
        [int(each) if each.isdecimal() else each for each in got.split(".")], tokens
    ),
    "$base64": lambda got, text: matches(base64.b64decode(got).decode(errors="surrogateescape"), text),
    "$contains": lambda got, items: all(any(matches(one, each) for one in got) for each in items),
    "$unordered": lambda got, items: any(matches(list(each), items) for each in permutations(got)),
}


def check(what: str, got: Any, expected: Any) -> int:
    """Print each difference, and return the exit code."""
    differences = list(list_differences(got, expected, what))
    print("\n".join(differences) or f"{what} is as expected.")
    return 1 if differences else 0


class Remote:
    """The server at the URL on the command line."""

    def __init__(self) -> None:
        url = urlsplit(sys.argv[1] if sys.argv[1:] else "nats://127.0.0.1:4222")
        self.address = url.hostname or "", url.port or 4222
        user, password = unquote(url.username or ""), unquote(url.password or "")
        self.login = {"user": user, "pass": password} if password else {"auth_token": user} if user else {}


def find_free_port() -> int:
    """Return a port on which nothing listens."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def is_running(server: Any) -> bool:
    """Return whether a server greets a new connection."""
    with suppress(OSError), socket.create_connection(server.address, timeout=5) as connection:
        return connection.recv(4) == b"INFO"
    return False


class Server:
    """A server that this program starts, with the command on the command line and a temporary store."""

    def __init__(self, settings: Any = None, name: str = "one", *, earlier: bool = False, **fixed: Any) -> None:
        self.address, self.folder, self.login = ("127.0.0.1", find_free_port()), tempfile.mkdtemp(), dict[str, str]()
        self.fixed = {"server_name": name, "host": "127.0.0.1", "port": self.address[1], **fixed}
        self.settings: Any = {}
        atexit.register(shutil.rmtree, self.folder, ignore_errors=True)
        self.start(settings, earlier=earlier)
        atexit.register(self.stop, signal.SIGKILL)

    def configure(self, settings: Any) -> None:
        """Write the configuration file. None keeps the settings."""
        self.settings = self.settings if settings is None else settings
        jetstream = self.settings.get("jetstream", {})
        store = jetstream is not False and {
            "store_dir": f"{self.folder}/store",
            **({} if jetstream is True else jetstream),
        }
        blocks = {**self.fixed, **self.settings, "jetstream": store}
        Path(self.folder, "conf").write_text("".join(f"{key}: {json.dumps(value)}\n" for key, value in blocks.items()))

    def start(self, settings: Any = None, *, earlier: bool = False) -> None:
        """Start the server, or the earlier program that the second argument names."""
        self.configure(settings)
        command = (sys.argv[1:3] or ["nats-server"])[-1 if earlier else 0]
        words = shlex.split(command if "{" in command else command + " -c {config}")
        values = {"config": f"{self.folder}/conf", "port": self.address[1], "store": f"{self.folder}/store"}
        self.process = subprocess.Popen([word.format(**values) for word in words], stderr=subprocess.DEVNULL)
        wait_for(lambda: is_running(self) or self.process.poll() is not None, 30)

    def stop(self, how: int = signal.SIGTERM) -> None:
        """Send a signal, and wait until the server has exited."""
        self.process.send_signal(how)
        self.process.wait()


class Client:
    """A connection. Each subscription and request returns a list, to which its messages are added as they arrive."""

    def __init__(self, server: Any, options: Any = None, *, raw: bool = False) -> None:
        self.server, self.is_raw, self.subscriptions, self.sids = server, raw, dict[str, Any](), 1000
        self.events: list[Any] = []
        self.connect(options)

    def connect(self, options: Any = None) -> None:
        """Connect, and restore the subscriptions. A raw connection sends nothing, and collects text in ``unread``."""
        self.socket = socket.create_connection(self.server.address)
        self.pings, self.unread, self.is_closed, file = 0, "", False, self.socket.makefile("rb")
        self.info = json.loads(file.readline()[4:])
        threading.Thread(target=self._receive, args=(file, self.socket), daemon=True).start()
        options = {"verbose": False, "headers": True, "no_responders": True, **self.server.login, **(options or {})}
        if not self.is_raw:
            self.send(f"CONNECT {json.dumps(options)}\r\n" + "".join(line for line, _ in self.subscriptions.values()))

    def _receive(self, file: Any, connection: socket.socket) -> None:
        with suppress(OSError):
            for data in file:
                line = data.decode(errors="surrogateescape")
                if self.is_raw:
                    self.unread += line
                elif line.startswith(("MSG", "HMSG")):
                    self._receive_message(line.split(), file.read(int(line.split()[-1]) + 2)[:-2])
                elif line.startswith("PING"):
                    connection.sendall(b"PONG\r\n")
                elif line.startswith("PONG"):
                    self.pings -= 1
                elif not line.startswith("INFO"):
                    self.events.append({"text": line.strip().replace("'", "")})
        if connection is self.socket:
            self.is_closed = True
            self.events.append({"text": "connection closed"})

    def _receive_message(self, words: list[str], data: bytes) -> None:
        size, reply = (int(words[-2]), words[3:-2]) if words[0] == "HMSG" else (0, words[3:-1])
        block, text = (part.decode(errors="surrogateescape") for part in (data[:size], data[size:]))
        headers = {name: value.strip() for name, value in reversed(re.findall(r"\n([^:\r]+):([^\r]*)", block))}
        message: Any = {"subject": words[1], "reply": "".join(reply), "header_block": block, "headers": headers}
        message.update(text=text, size=len(data) - size, at=time.time())
        if status := re.match(r"NATS/1\.0 (\d+) ?([^\r]*)", block):
            message.update(status=int(status[1]), description=status[2])
        with suppress(ValueError):
            message["json"] = json.loads(text)
        DELIVERIES.append(message)
        self.subscriptions.get(words[2], ("", self.events))[1].append(message)

    def send(self, text: str) -> None:
        """Send protocol text, and wait until the server has read it."""
        text += "" if self.is_raw else "PING\r\n"
        self.pings += 0 if self.is_raw else len(re.findall(r"(?im)^ping\r$", text))
        with suppress(OSError):
            self.socket.sendall(text.encode(errors="surrogateescape"))
        wait_for(lambda: self.pings <= 0 or self.is_closed)

    def read(self, size: int = 0, seconds: float = 5) -> str:
        """Return the next ``size`` characters from a raw connection, or the next line."""
        wait_for(lambda: self.is_closed or (len(self.unread) >= size if size else "\r\n" in self.unread), seconds)
        text = self.unread[:size] if size else "".join(self.unread.partition("\r\n")[:2])
        self.unread = self.unread[len(text) :]
        return text if size else text.removesuffix("\r\n")

    def subscribe(self, subject: str, queue: str = "", messages: Any = None) -> Any:
        """Subscribe, and return the list of messages."""
        self.sids += 1
        line, messages = f"SUB {subject} {queue} {self.sids}\r\n", [] if messages is None else messages
        self.subscriptions[str(self.sids)] = line, messages
        self.send(line)
        return messages

    def unsubscribe(self, messages: Any, limit: int = 0) -> None:
        """End the subscription that has returned ``messages``, at once or after ``limit`` messages."""
        for sid in [sid for sid, (line, each) in self.subscriptions.items() if each is messages and line][:1]:
            self.subscriptions[sid] = "", messages
            self.send(f"UNSUB {sid} {limit or ''}\r\n")

    def publish(self, subject: str, body: Any = "", headers: Any = "", reply: str = "", copies: int = 1) -> None:
        """Publish text or JSON. The headers are an object or a whole block. Only the last copy has ``reply``."""
        if isinstance(headers, dict):
            headers = "NATS/1.0\r\n" + "".join(f"{name}: {value}\r\n" for name, value in headers.items()) + "\r\n"
        text = headers + (body if isinstance(body, str) else json.dumps(body, separators=(",", ":")))
        size, total = (len(each.encode(errors="surrogateescape")) for each in (headers, text))
        verb, rest = ("HPUB", f"{size} {total}\r\n{text}\r\n") if headers else ("PUB", f"{total}\r\n{text}\r\n")
        if subject:
            self.send(
                f"{verb} {subject} {rest}" * (copies - 1)
                + f"{verb} {subject} {reply} {rest}".replace("  ", " ", not reply)
            )

    def request(self, subject: str, body: Any = "", headers: Any = "", wait: float = 5, **options: Any) -> Any:
        """Publish with a reply subject, wait for the first reply, and give the server time for background work."""
        reply = options.pop("reply", f"_INBOX.{id(self)}.{self.sids}")
        messages = self.subscribe(reply)
        self.publish(subject, body, headers, reply, **options)
        wait_for(lambda: messages or self.is_closed or not subject, wait)
        time.sleep(0.02)
        return messages


def take(messages: Any, count: int, seconds: float) -> Any:
    """Wait for ``count`` messages, and remove them from a subscription's list."""
    wait_for(lambda: len(messages) >= count, seconds)
    return [messages.pop(0) for _ in messages[:count]]


def take_all(inbox: Any, names: list[str]) -> Any:
    """Remove the messages of several subscriptions, and return them in order of arrival."""
    taken = [{**each, "sub": name} for name in names for each in take(inbox[name], len(inbox[name]), 0)]
    return sorted(taken, key=lambda each: each["at"])


def retry(request: Callable[[], Any], expected: Any, seconds: float) -> Any:
    """Repeat a request until its replies match a pattern, and return the last replies."""
    end = time.monotonic() + seconds
    while not matches(got := request(), expected) and time.monotonic() < end:
        time.sleep(0.05)
    return got


def find_ack_subject(consumer: str, index: int) -> str:
    """Return the ack subject of one delivery of ``STREAM.CONSUMER``, or nothing if there was none."""
    subjects = dict.fromkeys(each["reply"] for each in DELIVERIES if each["reply"].startswith(f"$JS.ACK.{consumer}."))
    return str(sorted(subjects, key=lambda each: int(each.split(".")[6]))[index % len(subjects)]) if subjects else ""


def find_assigned_name(messages: Any) -> str:
    """Return the latest pin ID in some messages, or else the name of the consumer that a response describes."""
    pins = [each["headers"]["Nats-Pin-Id"] for each in messages if "Nats-Pin-Id" in each["headers"]]
    return str(pins[-1] if pins else pick(messages, 0, "json", "name"))


def format_time(seconds: float) -> str:
    """Return the timestamp that is ``seconds`` from now."""
    return datetime.fromtimestamp(time.time() + seconds, timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%f000Z")


def parse_time(value: Any) -> Any:
    """Return the Unix time in a timestamp, a header block or an ack subject."""
    if found := re.search(r"(\d{4}-\d\d-\d\dT[\d:]{8})(\.\d+)?Z", str(value)):
        return datetime.fromisoformat(f"{found[1]}+00:00").timestamp() + float(found[2] or 0)
    return int(found[0]) / 1e9 if (found := re.search(r"\d{19}", str(value))) else float(value != ABSENT and value)


def upload(client: Client, backup: Any, restore: Any) -> Any:
    """Send the chunks of a backup to the subject in the response to STREAM.RESTORE, and return the final reply."""
    subject = pick(restore, 0, "json", "deliver_subject")
    for chunk in [each for each in backup if each["text"]]:
        client.request(subject, chunk["text"])
    return client.request(subject)


class Cluster:
    """Servers with routes between them. Each operation returns one message, whose text says how it ended."""

    def __init__(self, *names: str) -> None:
        ports = {name: find_free_port() for name in names}
        routes = [f"nats://127.0.0.1:{port}" for port in ports.values()]
        accounts = {"$SYS": {"users": [{"user": "system", "password": "system"}]}}
        blocks = {name: {"name": "c", "host": "127.0.0.1", "port": ports[name], "routes": routes} for name in names}
        self.servers = {name: Server(None, name, cluster=blocks[name], accounts=accounts) for name in names}
        self.client = Client(self.servers[names[0]])
        self.system = Client(self.servers[names[0]], {"user": "system", "pass": "system"})
        self._settle()

    def _ask(self, endpoint: str, body: Any = "", client: Client | None = None) -> Any:
        return pick((client or self.client).request(f"$JS.API.{endpoint}", body, wait=2), 0, "json")

    def _settle(self, is_done: Callable[[], object] = lambda: True) -> Any:
        def has_leaders() -> bool:
            pages = [streams := self._ask("STREAM.LIST")]
            groups = list(streams.get("streams") or []) if pick(streams, "total") != ABSENT else []
            pages += [self._ask(f"CONSUMER.LIST.{each['config']['name']}") for each in groups]
            groups += [each for page in pages if isinstance(page, dict) for each in page.get("consumers") or []]
            is_listed = all(matches(page, {"error": ABSENT, "missing": ABSENT}) for page in pages)
            return is_listed and all(pick(each, "cluster", "leader") != ABSENT for each in groups)

        time.sleep(0.5)
        is_settled = wait_for(lambda: is_done() and has_leaders(), 60)
        return [{"text": "settled" if is_settled else "not settled after 60 s"}]

    def lead(self, server: str, stream: str, consumer: str = "") -> Any:
        """Send step-downs until ``server`` leads a stream or consumer. Without a replica there, any server may."""
        kind, name = ("CONSUMER", f"{stream}.{consumer}") if consumer else ("STREAM", stream)
        before = pick(self._ask(f"{kind}.INFO.{name}"), "cluster")
        peers = before.get("replicas", []) if isinstance(before, dict) else []
        is_possible = any(each["name"] == server and not each.get("offline") for each in peers)
        if peers:
            self._ask(f"{kind}.LEADER.STEPDOWN.{name}", {"placement": {"preferred": server}} if is_possible else "")
        settled = self._settle()
        return self.lead(server, stream, consumer) if peers and before.get("leader") == server else settled

    def scale(self, stream: str, replicas: int) -> Any:
        """Update the number of a stream's replicas."""
        if (config := pick(self._ask(f"STREAM.INFO.{stream}"), "config")) != ABSENT:
            self._ask(f"STREAM.UPDATE.{stream}", {**config, "num_replicas": replicas})
        return self._settle()

    def evict(self, role: str, stream: str, *, move: bool) -> Any:
        """Remove the leader or a follower of a stream from its peers, or move the stream off that server."""
        path = ("leader",) if role == "leader" else ("replicas", 0, "name")
        name = pick(self._ask(f"STREAM.INFO.{stream}"), "cluster", *path)
        if move:
            answer = self._ask(f"ACCOUNT.STREAM.MOVE.$G.{stream}", {"server": name}, self.system)
        else:
            answer = self._ask(f"STREAM.PEER.REMOVE.{stream}", {"peer": name})
        is_refused = pick(answer, "error") != ABSENT
        return self._settle(
            lambda: is_refused or f"'{name}'" not in str(pick(self._ask(f"STREAM.INFO.{stream}"), "cluster"))
        )

    def disrupt(self, fault: str, name: str) -> Any:
        """Stop, kill, pause or start a server, or make it the meta leader."""
        server, signals = (
            self.servers[name],
            {"stop": signal.SIGTERM, "kill": signal.SIGKILL, "lame duck": signal.SIGUSR2},
        )
        if fault in signals:
            server.stop(signals[fault])
        elif fault == "pause":
            server.process.send_signal(signal.SIGSTOP)
            time.sleep(10)
            server.process.send_signal(signal.SIGCONT)
        elif fault == "lead":
            self._ask("META.LEADER.STEPDOWN", {"placement": {"preferred": name}}, self.system)
        elif server.process.poll() is not None:
            if fault == "start empty":
                shutil.rmtree(f"{server.folder}/store")
            server.start()
        return self._settle()
