"""Every field of a reply that a simulated client reads is listed with a judge or a reason."""

import ast
import re
from annotationlib import get_annotations
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Final, get_args

import msgspec
import pytest

import sim.clients
from sim.checkers.catalogue import PROPERTY_IDS, check_history
from sim.checkers.verdict import Kind
from sim.clients.applications import AckMetadata
from sim.histories.history import History
from sim.histories.records import Completed, Invoked, Outcome, Reading, Record
from sim.histories.response import Response
from tests.sim.clients.reply_fields import JUDGES

COMPARE_WHOLE_REPLIES: Final = ("trace_player", "vector_client")
CLIENTS: Final = [
    path for path in Path(sim.clients.__file__).parent.glob("*.py") if not path.stem.startswith(COMPARE_WHOLE_REPLIES)
]
UNTYPED_DECODING: Final = re.compile(r"\bjson\.loads\(|json\.decode\((?!.*type=)|json\.Decoder\(\)")


def list_decoded_fields(kind: object) -> Iterator[tuple[str, str]]:
    """Yield the fields of a type and of the types within it, each under the class that declares it."""
    for inner in get_args(kind):
        yield from list_decoded_fields(inner)
    if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        for field in msgspec.structs.fields(kind):
            owner = next(each for each in kind.__mro__ if field.name in get_annotations(each))
            yield f"{owner.__module__.rpartition('.')[2]}.{owner.__name__}", field.encode_name
            yield from list_decoded_fields(field.type)


def list_read_headers(source: str) -> set[str]:
    """Return the header names in each function that reads a header."""
    functions = [ast.unparse(node) for node in ast.walk(ast.parse(source)) if isinstance(node, ast.FunctionDef)]
    reading = [text for text in functions if re.search(r"headers\.(get|has_header)\(", text)]
    return {name for text in reading for name in re.findall(r"b'([A-Z][A-Za-z]*(?:-\w+)+)'", text)}


def test_listed_fields_are_exactly_those_that_clients_read() -> None:
    """A new field needs a judge or a reason, and a field that no client reads any more must leave the list."""
    read = {*list_decoded_fields(Response), *(("applications.AckMetadata", name) for name in AckMetadata._fields)}
    for path in CLIENTS:
        module = import_module(f"sim.clients.{path.stem}".removesuffix(".__init__"))
        own = [each for each in vars(module).values() if getattr(each, "__module__", "") == module.__name__]
        read |= {field for each in own for field in list_decoded_fields(each)}
        read |= {(f"{path.stem}.headers", name) for name in list_read_headers(path.read_text())}

    assert read == {(kind, name) for kind, fields in JUDGES.items() for names in fields for name in names.split()}


@pytest.mark.parametrize("path", CLIENTS, ids=lambda path: path.stem)
def test_client_decodes_replies_only_into_declared_types(path: Path) -> None:
    """A field that is read from a plain dictionary would escape the list."""
    assert UNTYPED_DECODING.findall(path.read_text()) == []


def test_each_judge_is_an_existing_property() -> None:
    """``accounts`` is the property of the scenario ``operator_mode``."""
    judges = [judge for fields in JUDGES.values() for judge in fields.values() if isinstance(judge, str)]
    assert {name for judge in judges for name in judge.split()} <= {*PROPERTY_IDS, "accounts"}


@pytest.mark.parametrize(("value", "kind"), [("v1", Kind.OK), ("v2", Kind.SAFETY)])
def test_read_with_the_right_sequence_must_also_have_the_right_value(value: str, kind: Kind) -> None:
    """P15 judges the field ``data`` of a stored message."""
    records: list[Record] = [Invoked(1, "p1", 1, "S", "v1", subject="a"), Completed(2, "p1", 1, Outcome.OK, 1)]
    records += [Reading(3, "k1", 2, "S", "a"), Completed(4, "k1", 2, Outcome.OK, 1, value=value)]
    assert check_history(History(records=records), properties=["P15"]).kind is kind
