"""Extracts the operations and settings that distinguish a test from a plain create, publish and read."""

import json
import re
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from refjs.conform.language.matching import Json
from refjs.conform.reports.contrast import is_read_only, operation_name_of_step
from refjs.conform.traces.trace import MARK, Ack, Disrupt, Operate, Request, Restart, Step, Subscribe

_OWNERS: Final = {
    "STREAM.CREATE": "stream",
    "STREAM.UPDATE": "stream",
    "CONSUMER.CREATE": "consumer",
    "CONSUMER.DURABLE.CREATE": "consumer",
    "CONSUMER.MSG.NEXT": "pull",
    "publish": "header",
}
"""The word under which the fields of a request are listed. A field means the same in a create and in an update."""
_PLAIN_REQUESTS: Final = frozenset({*_OWNERS, "STREAM.INFO", "CONSUMER.INFO"} - {"STREAM.UPDATE"})
_PLAIN_FIELDS: Final = frozenset({"name", "stream_name", "durable_name", "storage"})
_DEFAULTS: Final = (("ack_policy", "explicit"), ("retention", "limits"), ("batch", 1), ("action", ""))
_ENUMS: Final = ("policy", "retention", "discard", "compression")
_PLAIN_SUBJECT: Final = re.compile(r"[A-Za-z0-9_%{}-]+(\.([A-Za-z0-9_%{}-]+|[*>]))*")
_TIME: Final = re.compile(r"\{@\d+\}|\d{4}-\d\d-\d\dT.*")
_LARGE: Final = 1000


class Setting(NamedTuple):
    """A JSON field or header with its value as JSON text. An operation, such as a purge, has only an ``owner``."""

    owner: str
    name: str = ""
    value: str = ""

    @property
    def kind(self) -> Setting:
        """The setting without its value, unless the value selects a behaviour, as a retention policy does."""
        return self if self.name.endswith(_ENUMS) else Setting(self.owner, self.name)


def settings_used_by_steps(steps: Iterable[Step]) -> list[Setting]:
    """Return the distinct operations and settings in ``steps``, in order of first use."""
    return list(dict.fromkeys(setting for step in steps for setting in _settings_of_step(step)))


def _settings_of_step(step: Step) -> Iterator[Setting]:
    match step:
        case Request():
            yield from _settings_of_request(step)
        case Ack():
            yield Setting(f"ack {step.text.partition(' ')[0] or '+ACK'}")
        case Restart():
            yield Setting("restart")
            if step.kill:
                yield Setting("kill")
            yield from map(Setting, step.setup.used_setting_kinds() if step.setup else ())
        case Operate() | Disrupt() if not is_read_only(step):
            yield Setting(operation_name_of_step(step))
        case Subscribe() if step.queue:
            yield Setting("queue group")
        case _:
            pass


def _settings_of_request(step: Request) -> Iterator[Setting]:
    asked = operation_name_of_step(step)
    owner = _OWNERS.get(asked, asked)
    if asked not in _PLAIN_REQUESTS:
        yield Setting(asked)
    yield from (Setting("header", name, _format_value(value)) for name, value in step.headers.items())
    if asked != "publish":
        yield from (Setting(owner, name, _format_value(value)) for name, value in non_default_request_fields(step.json))
        if step.text:
            yield Setting(owner, "body", _format_value(step.text))
    elif not _PLAIN_SUBJECT.fullmatch(step.subject):
        yield Setting("publish", "subject", _format_value(step.subject))
    if len(step.text) > _LARGE:
        yield Setting("large payload")


def non_default_request_fields(body: Json, path: str = "") -> Iterator[tuple[str, Json]]:
    """Yield the path and value of each field in a request, except for names and common defaults."""
    if not isinstance(body, dict):
        return
    for name, value in body.items():
        if isinstance(value, dict) and (value or name == "config"):
            yield from non_default_request_fields(value, path if name == "config" else f"{path}{name}.")
        elif (
            not (name in _PLAIN_FIELDS and not path)
            and (name, value) not in _DEFAULTS
            and not _is_plain_subject_list(name, value)
        ):
            yield f"{path}{name}", value


def _is_plain_subject_list(name: str, value: Json) -> bool:
    """Return whether a field is an ordinary list of subjects in the test's own namespace."""
    if name != "subjects" or not isinstance(value, list):
        return False
    return all(isinstance(each, str) and _PLAIN_SUBJECT.fullmatch(each.replace("{{u}}", MARK)) for each in value)


def _format_value(value: Json) -> str:
    if isinstance(value, str) and _TIME.fullmatch(value):  # No two tests use the same time.
        return "a time"
    return json.dumps(value, ensure_ascii=False).replace("{{u}}", MARK)
