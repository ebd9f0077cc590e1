"""Reads YAML into typed records, and reports validation errors in one sentence with a line number.

PyYAML implements YAML 1.1, which misinterprets some unquoted values. In this module, keys are always strings, a leading
zero does not mean octal, and ``1:30`` is not a number. A field that expects a string receives the text exactly as
written.
"""

import math
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Final, get_args

import msgspec
import yaml
from msgspec import inspect

from refjs.support.validation_errors import format_validation_error

DEPTH_MAX: Final = 100
"""The maximum nesting depth of lists and mappings, after aliases are expanded."""
EXPANSION_MAX: Final = 1_000_000
"""The number of characters that expanding aliases may add to a file."""
DIGITS_MAX: Final = 100

_STEP: Final = re.compile(r"\.(\w+)|\[(\d+)\]")
_DECIMAL: Final = re.compile(r"[-+]?[0-9][0-9_]*")
_SURROGATE: Final = re.compile(r"[\ud800-\udfff]")
_TAG: Final = "tag:yaml.org,2002:"
_STR, _INT, _FLOAT, _NULL, _MERGE = (f"{_TAG}{name}" for name in ("str", "int", "float", "null", "merge"))
_TAGS: Final = {_STR, _INT, _FLOAT, _NULL, _MERGE, *(f"{_TAG}{name}" for name in ("bool", "timestamp", "seq", "map"))}
_TOO_DEEP: Final = f"the YAML is nested too deeply (the limit is {DEPTH_MAX} levels)"


class BadYamlError(Exception):
    """The YAML text is not a valid record of the expected type. The error message is one sentence."""


def parse_yaml[T](
    text: str,
    kind: type[T],
    *,
    choices: Mapping[str, Sequence[str]] = MappingProxyType({}),
    patterns: Mapping[str, str] | None = None,
) -> T:
    """Parse YAML text into a record of type ``kind``, or raise ``BadYamlError`` if the text is invalid.

    ``choices`` maps a field's name to its valid values, which the error message lists. ``patterns`` describes the text
    that each regular expression accepts.
    """
    try:
        root = yaml.compose(text, Loader=yaml.SafeLoader)
        if root is None:
            raise BadYamlError("line 1: the file is empty")
        _Inspection(len(text) + EXPANSION_MAX).check_expanded_size_and_depth(root)
        _resolve_scalar_types(root, inspect.type_info(kind))
        value = _Constructor().construct_document(root)
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        problem = ", ".join(part for part in (error.context, error.problem) if part)
        raise BadYamlError(f"line {mark.line + 1 if mark else 1}: {problem}") from error
    except yaml.YAMLError as error:
        raise BadYamlError(str(error).partition("\n")[0]) from error
    except (ValueError, OverflowError) as error:  # An escape sequence is outside the Unicode range.
        raise BadYamlError(f"a value is invalid: {error}") from error
    except RecursionError as error:
        raise BadYamlError(_TOO_DEEP) from error
    try:
        return msgspec.convert(value, kind)
    except msgspec.ValidationError as error:
        path = str(error).partition(" - at `")[2].rstrip("`")
        problem = format_validation_error(error, choices.get(path.rpartition(".")[2], ()), patterns)
        raise _make_error_at_node(_find_closest_node_at_path(root, path), problem) from error


def union_member_tags(union: object) -> tuple[str, ...]:
    """Return the tags that distinguish the members of a union of structs."""
    return tuple(str(member.__struct_config__.tag) for member in get_args(union))


def dump_yaml(record: dict[str, object]) -> str:
    """Format plain data as YAML, with one line for each field and each list element."""
    lines: list[str] = []
    for name, value in record.items():
        if isinstance(value, list | tuple) and value:
            lines += [f"{name}:", *(f"- {_dump_inline(element)}" for element in value)]
        else:
            lines.append(f"{name}: {_dump_inline(value)}")
    return "\n".join(lines) + "\n"


def _dump_inline(value: object) -> str:
    text: str = yaml.safe_dump(value, default_flow_style=True, sort_keys=False, width=sys.maxsize, allow_unicode=True)
    return text.removesuffix("\n").removesuffix("\n...")


def _make_error_at_node(node: yaml.Node, problem: str) -> BadYamlError:
    return BadYamlError(f"line {node.start_mark.line + 1}: {problem}")


class _Inspection:
    """Validates a YAML document's structure before any value is built, visiting aliased nodes only once."""

    def __init__(self, size_max: int) -> None:
        self._size_max = size_max
        self._measured: dict[yaml.Node, tuple[int, int] | None] = {}
        """The size and depth of each node, or None while the node's children are being visited."""

    def check_expanded_size_and_depth(self, node: yaml.Node) -> tuple[int, int]:
        """Return the size in characters and the depth of ``node`` with its aliases expanded."""
        if node in self._measured:
            known = self._measured[node]
            if known is None:
                raise _make_error_at_node(node, "an alias refers to the value that contains it")
            return known
        if node.tag not in _TAGS:
            raise _make_error_at_node(node, f"the YAML type {node.tag.removeprefix(_TAG)!r} is not supported")
        self._measured[node] = None
        if isinstance(node, yaml.ScalarNode):
            size, depth = 1 + len(node.value), 0
        else:
            children = [self.check_expanded_size_and_depth(child) for child in _check_keys_and_yield_children(node)]
            size, depth = 1 + sum(size for size, _ in children), 1 + max((depth for _, depth in children), default=0)
        if depth > DEPTH_MAX:
            raise _make_error_at_node(node, _TOO_DEEP)
        if size > self._size_max:
            raise _make_error_at_node(node, f"aliases expand the YAML by more than {EXPANSION_MAX:,} characters")
        self._measured[node] = size, depth
        return size, depth


def _check_keys_and_yield_children(node: yaml.Node) -> Iterator[yaml.Node]:
    """Yield a list's elements or a mapping's keys and values. Keys are converted to strings and must be unique."""
    if isinstance(node, yaml.SequenceNode):
        yield from node.value
        return
    lines: dict[str, int] = {}
    for key, value in node.value:
        if not isinstance(key, yaml.ScalarNode):
            raise _make_error_at_node(key, "a key must be a name, not a list or a mapping")
        if key.tag != _MERGE:
            if key.value in lines:
                raise _make_error_at_node(key, f"duplicate key {key.value!r} (first used on line {lines[key.value]})")
            lines[key.value] = key.start_mark.line + 1
            key.tag = _STR
        yield from (key, value)


def _resolve_scalar_types(node: yaml.Node, expected: inspect.Type) -> None:
    """Use the expected type to decide whether unquoted text such as ``no`` or ``089`` is a string or a number."""
    match node, expected:
        case _, inspect.UnionType():
            for option in expected.types:
                _resolve_scalar_types(node, option)
        case yaml.ScalarNode(style=None), inspect.StrType() if node.tag != _NULL:
            node.tag = _STR
        case yaml.ScalarNode(style=None), inspect.IntType() if _DECIMAL.fullmatch(node.value):
            node.tag = _INT
        case yaml.SequenceNode(), inspect.VarTupleType():
            for item in node.value:
                _resolve_scalar_types(item, expected.item_type)
        case yaml.MappingNode(), inspect.DictType():
            for _, value in node.value:
                _resolve_scalar_types(value, expected.value_type)
        case yaml.MappingNode(), inspect.StructType():
            _resolve_field_types(node, expected)
        case _:
            pass


def _resolve_field_types(node: yaml.MappingNode, expected: inspect.StructType) -> None:
    values = {key.value: value for key, value in node.value}
    tag = values.get(expected.tag_field)
    if expected.tag_field is None or (tag is not None and tag.value == expected.tag):
        for field in expected.fields:
            if field.encode_name in values:
                _resolve_scalar_types(values[field.encode_name], field.type)


class _Constructor(yaml.constructor.SafeConstructor):
    """A YAML constructor that builds only JSON-compatible values, because histories store their plan as JSON."""

    def construct_object(self, node: yaml.Node, deep: bool = False) -> object:  # noqa: FBT001, FBT002 - inherited
        if not isinstance(node, yaml.ScalarNode):
            return super().construct_object(node, deep)
        text: str = node.value
        if _SURROGATE.search(text):
            raise _make_error_at_node(node, "a string contains a surrogate escape; write the character itself")
        if node.tag in (_INT, _FLOAT) and ":" in text:
            return text
        if node.tag == _INT and len(text) > DIGITS_MAX:
            raise _make_error_at_node(node, f"a number has more than {DIGITS_MAX} digits")
        if node.tag == _INT and _DECIMAL.fullmatch(text):
            return int(text.replace("_", ""))
        try:
            value = super().construct_object(node, deep)
        except (ValueError, LookupError, AttributeError) as error:  # The date is invalid, or the tag is wrong.
            raise _make_error_at_node(node, f"{text!r} is not a valid {node.tag.removeprefix(_TAG)}") from error
        if isinstance(value, float) and not math.isfinite(value):
            raise _make_error_at_node(node, f"{text} is not a finite number")
        return value


def _find_closest_node_at_path(root: yaml.Node, path: str) -> yaml.Node:
    """Return the node at a path such as ``$.faults[3].at_ms``, or its closest ancestor that exists."""
    node = root
    for name, index in _STEP.findall(path):
        found: yaml.Node | None = None
        if isinstance(node, yaml.MappingNode) and name:
            found = next((value for key, value in reversed(node.value) if key.value == name), None)
        elif isinstance(node, yaml.SequenceNode) and index:
            found = node.value[int(index)]
        if found is None:
            break
        node = found
    return node
