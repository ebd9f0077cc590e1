"""Requests and replies: some connections that ask, each one question at a time, and one connection that answers.

All of them live in one thread, which does nothing but hand prebuilt bytes on, so that what is measured is two ways
through the server and the load generator's own work, the same for every server.
"""

from __future__ import annotations

import re
import selectors
import statistics
import time
from contextlib import ExitStack
from typing import Final

from benchmarks.client import Client

_QUESTION: Final = b"PUB ask _INBOX.%02d 5\r\nhello\r\n"
_ASKED: Final = re.compile(rb"MSG ask 1 (_INBOX\.\d\d) 5\r\nhello\r\n")
_ASKED_SIZE: Final = len(b"MSG ask 1 _INBOX.00 5\r\nhello\r\n")
_ANSWER_SIZE: Final = len(b"MSG _INBOX.00 2 5\r\nworld\r\n")


def median_request(port: int, askers: int, count: int) -> float:
    """Return the median seconds from a question to its answer, of ``count`` questions by ``askers`` connections."""
    with ExitStack() as stack:
        answerer = stack.enter_context(Client(port))
        answerer.send(b"SUB ask 1\r\n")
        answerer.flush()
        clients = [stack.enter_context(Client(port)) for _ in range(askers)]
        for number, client in enumerate(clients):
            client.send(b"SUB _INBOX.%02d 2\r\n" % number)
            client.flush()
        times = _alternate(answerer, clients[0], count) if askers == 1 else _many_clients(answerer, clients, count)
    return statistics.median(times)


def _alternate(answerer: Client, asker: Client, count: int) -> list[float]:
    question, answer = _QUESTION % 0, b"PUB _INBOX.00 5\r\nworld\r\n"
    times = []
    for _ in range(count):
        asked = time.perf_counter()
        asker.send(question)
        _take(answerer, _ASKED_SIZE)
        answerer.send(answer)
        _take(asker, _ANSWER_SIZE)
        times.append(time.perf_counter() - asked)
    return times


def _take(client: Client, size: int) -> None:
    while size > 0:
        size -= len(client.receive())
    assert size == 0, "one message at a time"


def _many_clients(answerer: Client, clients: list[Client], count: int) -> list[float]:
    questions = {client.socket.fileno(): _QUESTION % number for number, client in enumerate(clients)}
    asked: dict[int, float] = {}
    times: list[float] = []
    rest = b""
    with selectors.DefaultSelector() as selector:
        for client in [answerer, *clients]:
            selector.register(client.socket, selectors.EVENT_READ, client)
        for client in clients:
            asked[client.socket.fileno()] = time.perf_counter()
            client.send(questions[client.socket.fileno()])
        while len(times) < count:
            for key, _ in selector.select():
                arrived = key.data.receive()
                if key.data is answerer:
                    rest += arrived
                    inboxes = _ASKED.findall(rest)
                    rest = rest[len(inboxes) * _ASKED_SIZE :]
                    answerer.send(b"".join([b"PUB %b 5\r\nworld\r\n" % inbox for inbox in inboxes]))
                else:
                    assert len(arrived) == _ANSWER_SIZE, "one answer at a time"
                    now = time.perf_counter()
                    times.append(now - asked[key.fd])
                    asked[key.fd] = now
                    key.data.send(questions[key.fd])
    return times
