"""Reads a saved plan of ``refjs sim app --exec``, also in the words of 0.4.0 and 0.5.0."""

from pathlib import Path
from typing import Annotated, Any, Final, final

import msgspec

from refjs.control.actions import Action
from refjs.control.fields import ControlError, Field, Json, make_enum_field_type, make_integer_field_type
from refjs.control.operations import OPERATIONS
from refjs.control.rules import Rule, parse_rule
from refjs.core.types.guarantee import Guarantee
from refjs.sim_app.exec.plan import ProgramPlan
from refjs.support.bad_input import BadInputError
from refjs.support.input_files import FileTooLargeError, read_text_file
from refjs.support.release_names import NEWEST, REFJS, parse_release
from refjs.support.validation_errors import format_validation_error
from refjs.support.yaml_file import BadYamlError, parse_yaml

_FILE_MAX: Final = 1 << 20
_RULE_FIELDS: Final = (
    Field("action", make_enum_field_type(*Action), "what happens to the message", required=True),
    Field("on", make_enum_field_type("publish", "ack", "delivery", "api"), "the kind of message", "publish"),
    Field("nth", make_integer_field_type(1), "the number of the message", required=True),
    *(each for each in OPERATIONS["fault"].fields if each.name in ("duration", "error", "text")),
)
_FORMER_NAMES: Final = {
    "lost_reply": Action.LOSE_REPLY,
    "lost_request": Action.DROP,
    "no_responders": Action.REFUSE,
    "duplicate": Action.COPY_FIRST,
    "redelivery": Action.DROP,
    "step_down": Action.HAND_OVER,
    "kill_leader": Action.CRASH_AFTER_WRITE,
    "slow_server": Action.PAUSE,
}


@final
class _SavedPlan(msgspec.Struct, forbid_unknown_fields=True):
    seed: int = 0
    without: tuple[Guarantee, ...] | None = None
    faults: tuple[dict[str, Any], ...] = ()
    release: str = ""

    def __post_init__(self) -> None:
        # A plan up to 0.5.0 ran on refjs. It has no release, and always has the field ``without``.
        self.release = parse_release(self.release or (NEWEST if self.without is None else REFJS))


@final
class _FormerFault(msgspec.Struct, forbid_unknown_fields=True):
    fault: str
    at: str
    nth: int
    lasting_ms: Annotated[int, msgspec.Meta(ge=0)] = 0

    def as_rule_fields(self) -> Json:
        action = _FORMER_NAMES.get(self.fault, self.fault)
        has_duration = action in (Action.CRASH_AFTER_WRITE, Action.PAUSE_LEADER, Action.PAUSE)
        duration = f"{max(self.lasting_ms, 1)}ms" if has_duration else None
        return {"action": action, "on": self.at, "nth": self.nth, "duration": duration}


def load_program_plan(path: Path) -> ProgramPlan:
    """Read a plan, or raise ``BadInputError``."""
    try:
        saved = parse_yaml(read_text_file(path, _FILE_MAX), _SavedPlan)
        faults = tuple(_read_rule(number, each) for number, each in enumerate(saved.faults, 1))
    except FileTooLargeError:
        raise BadInputError(f"{path} is larger than 1 MiB, so it is not a plan for --exec") from None
    except BadYamlError as error:
        raise BadInputError(f"{path} is not a valid plan for --exec: {error}") from error
    return ProgramPlan(saved.seed, saved.without or (), faults, saved.release)


def _read_rule(number: int, fields: Json) -> Rule:
    try:
        is_former = "fault" in fields
        return parse_rule(msgspec.convert(fields, _FormerFault).as_rule_fields() if is_former else fields, _RULE_FIELDS)
    except (ControlError, msgspec.ValidationError) as error:
        raise BadYamlError(f"fault {number}: {format_validation_error(error)}") from error
