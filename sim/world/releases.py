"""The ``release`` field of a plan's records, and constants for some of its values."""

from enum import StrEnum, unique

import msgspec

from refjs.support.release_names import parse_release


@unique
class Release(StrEnum):
    """Some values of the setting ``release``. Any other release is given as a string, such as ``"2.14"``."""

    REFJS = "refjs"
    NATS_2_15 = "2.15"
    NATS_2_12_1 = "2.12.1"
    NATS_2_10_22 = "2.10.22"
    NATS_2_10_21 = "2.10.21"


def settle_release(record: msgspec.Struct, release: str, profile: str | None) -> None:
    """Store the parsed release in a new record. Plans and histories up to 0.5.0 call the field ``profile``."""
    given = profile or release
    msgspec.structs.force_setattr(record, "release", "" if given == "" else parse_release(given))
    msgspec.structs.force_setattr(record, "profile", None)
