"""The guide "How JetStream works" and ``refjs.reference`` name things that exist, and their examples are correct."""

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
from tests.support.wire_jetstream import Link, SocketLink, VirtualLink, WireJetStream, WireServer

ROOT: Final = Path(__file__).parents[2]
PAGE: Final = "".join(path.read_text(encoding="utf-8") for path in sorted(ROOT.glob("docs/how-jetstream-works*.md")))
SECTIONS: Final = dict(re.findall(r"^## (.+?)\n(.*?)(?=^## |\Z)", PAGE, re.MULTILINE | re.DOTALL))
WITH_EXAMPLES: Final = [title for title, text in SECTIONS.items() if ">>>" in text]
_RULE: Final = r"\b[A-Z]{2,3}-[A-Z]+-\d{3}\b"


def replace_classes(connect: Callable[[], Link], cluster: Callable[..., object]) -> dict[str, object]:
    """Return the classes that send requests to a server, under the names of the reference's classes."""
    return {
        "JetStream": lambda config=None: WireJetStream(connect(), config),
        "Server": lambda: WireServer(connect()),
        "Cluster": cluster,
    }


def run_examples(text: str, replaced: dict[str, object]) -> None:
    """Run the examples in ``text`` with the reference's names, some of which are replaced."""
    names = {name: getattr(reference, name) for name in reference.__all__} | replaced
    test = doctest.DocTestParser().get_doctest(re.sub(r"(?m)^```$", "", text), names, "examples", None, 0)
    report: list[str] = []
    result = doctest.DocTestRunner(verbose=False).run(test, out=report.append)
    assert result.attempted > 0
    assert result.failed == 0, "".join(report)


def test_the_examples_run_on_the_reference() -> None:
    """The examples of the page and of the package docstring print what they show."""
    run_examples(PAGE, {})
    run_examples(reference.__doc__, {})


def test_the_examples_run_on_the_core() -> None:
    """A refjs server gives the same results as the examples."""
    run_examples(PAGE, replace_classes(VirtualLink, on_cores))


@pytest.mark.long
@pytest.mark.peer("2.15.3")
@pytest.mark.parametrize(
    "title",
    # A real cluster needs two minutes for its elections.
    [pytest.param(title, marks=[pytest.mark.slow] * (title == "Clusters")) for title in WITH_EXAMPLES],
)
def test_the_examples_run_on_nats_server(title: str) -> None:
    """The released nats-server gives the same results as the examples, in real time."""
    with RealServer() as server, ExitStack() as stack:

        def connect() -> Link:
            link = SocketLink(server.port)
            stack.enter_context(link.socket)
            return link

        run_examples(SECTIONS[title], replace_classes(connect, lambda tags: on_nats_server(tags, stack)))


@pytest.mark.parametrize("title", WITH_EXAMPLES)
def test_each_topic_names_its_rules_and_functions(title: str) -> None:
    """Each topic lists rules, a function of the reference and a function of the core."""
    for start in (f"Rules: {_RULE}", r"Reference: \S+\(\.\./refjs/reference/", r"Core: \S+\(\.\./refjs/core/"):
        assert re.search(f"^- {start}", SECTIONS[title], re.MULTILINE), start


def test_the_named_functions_exist() -> None:
    """Each link from a dotted name to a source file names a function of that file."""
    links = re.findall(r"\[`(\w+\.[\w.]+)`\]\(\.\./(refjs/[\w/]+)\.py\)", PAGE)
    # The name starts with a class or with the module.
    names = [f"{path.replace('/', '.')}:{name.removeprefix(f'{Path(path).name}.')}" for name, path in links]
    assert len(names) >= 2 * len(WITH_EXAMPLES)
    assert [name for name in names if not callable(pkgutil.resolve_name(name))] == []


def test_the_cited_rules_exist() -> None:
    """Every rule ID on the page and in the reference is defined in the catalogue."""
    catalogue = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "docs" / "spec").glob("*.md"))
    sources = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "refjs" / "reference").glob("*.py"))
    cited = set(re.findall(_RULE, PAGE + sources))
    assert cited
    assert cited - set(re.findall(rf"\*\*({_RULE})\*\*", catalogue)) == set()
