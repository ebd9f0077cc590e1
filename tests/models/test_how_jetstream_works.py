"""docs/how-jetstream-works.md and ``refjs.reference`` name things that exist, and their examples are correct."""

from __future__ import annotations

import doctest
import pkgutil
import re
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import pytest

from refjs import reference
from refjs.testing.peer import RealServer
from tests.support.wire_cluster import on_cores, on_nats_server
from tests.support.wire_jetstream import SocketLink, VirtualLink, WireJetStream

ROOT: Final = Path(__file__).parents[2]
PAGE: Final = (ROOT / "docs" / "how-jetstream-works.md").read_text(encoding="utf-8")
SECTIONS: Final = dict(re.findall(r"^## (.+?)\n(.*?)(?=^## |\Z)", PAGE, re.MULTILINE | re.DOTALL))
WITH_EXAMPLES: Final = [title for title, text in SECTIONS.items() if ">>>" in text]
_RULE: Final = r"\b[A-Z]{3}-[A-Z]+-\d{3}\b"


def run_examples(text: str, jetstream: Callable[..., object], cluster: Callable[..., object]) -> None:
    """Run the examples in ``text``, with ``jetstream`` and ``cluster`` in the place of the reference's classes."""
    names = {name: getattr(reference, name) for name in reference.__all__}
    names |= {"JetStream": jetstream, "Cluster": cluster}
    test = doctest.DocTestParser().get_doctest(re.sub(r"(?m)^```$", "", text), names, "examples", None, 0)
    report: list[str] = []
    result = doctest.DocTestRunner(verbose=False).run(test, out=report.append)
    assert result.attempted > 0
    assert result.failed == 0, "".join(report)


def test_the_examples_run_on_the_reference() -> None:
    """The examples of the page and of the package docstring print what they show."""
    run_examples(PAGE, reference.JetStream, reference.Cluster)
    run_examples(reference.__doc__, reference.JetStream, reference.Cluster)


def test_the_examples_run_on_the_core() -> None:
    """A refjs server gives the same results as the examples."""
    run_examples(PAGE, lambda config=None: WireJetStream(VirtualLink(), config), on_cores)


@pytest.mark.slow
@pytest.mark.peer("2.15.3")
@pytest.mark.parametrize("title", WITH_EXAMPLES)
def test_the_examples_run_on_nats_server(title: str) -> None:
    """The released nats-server gives the same results as the examples, in real time."""
    links: list[SocketLink] = []

    def jetstream(config: reference.StreamConfig | None = None) -> WireJetStream:
        links.append(SocketLink(server.port))
        return WireJetStream(links[-1], config)

    with RealServer() as server, ExitStack() as stack:
        try:
            run_examples(SECTIONS[title], jetstream, lambda tags: on_nats_server(tags, stack))
        finally:
            for link in links:
                link.socket.close()


@pytest.mark.parametrize("title", WITH_EXAMPLES)
def test_each_topic_names_its_rules_and_functions(title: str) -> None:
    """Each topic lists rules, a function of the reference and a function of the core."""
    for start in (f"Rules: {_RULE}", r"Reference: `refjs\.reference\.", r"Core: `refjs\.(?!reference)"):
        assert re.search(f"^- {start}", SECTIONS[title], re.MULTILINE), start


def test_the_named_functions_exist() -> None:
    """Every dotted name on the page is a function."""
    names = re.findall(r"`(refjs\.[\w.]+)`", PAGE)
    assert names
    assert [name for name in names if not callable(pkgutil.resolve_name(name))] == []


def test_the_cited_rules_exist() -> None:
    """Every rule ID on the page and in the reference is defined in the catalogue."""
    catalogue = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "docs" / "spec").glob("*.md"))
    sources = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "refjs" / "reference").glob("*.py"))
    cited = set(re.findall(_RULE, PAGE + sources))
    assert cited
    assert cited - set(re.findall(rf"\*\*({_RULE})\*\*", catalogue)) == set()
