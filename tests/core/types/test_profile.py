"""Profiles are data: each release has one, and any other name gets a clear error."""

import pytest

from refjs.core.types.release_behaviour import DEFAULT, RELEASES, profile


@pytest.mark.parametrize("release", RELEASES)
def test_each_release_has_a_profile(release: str) -> None:
    """Every measured release has a profile that bears its name."""
    assert profile(release).release == release


def test_the_default_is_the_newest() -> None:
    """By default, refjs behaves like the newest measured release."""
    assert profile(RELEASES[-1]) == DEFAULT
    assert DEFAULT.release == "2.15.4"


@pytest.mark.parametrize("release", ["", "2.15", "2.13.0", "2.9.10", "2.15.99", "v2.15.1", "2.15.1 "])
def test_unknown_release_is_rejected_with_the_known_range(release: str) -> None:
    """A name that is not a measured release is rejected with an error that gives the known releases."""
    with pytest.raises(ValueError, match=r"known are 2\.10\.25 to 2\.15\.4"):
        profile(release)


@pytest.mark.req("STR-API-011", "STR-API-020")
@pytest.mark.parametrize(
    ("release", "level"), [("2.10.26", 0), ("2.11.0", 1), ("2.12.4", 2), ("2.12.5", 3), ("2.14.0", 4), ("2.15.0", 5)]
)
def test_api_level_matches_the_release(release: str, level: int) -> None:
    """The API level is the one that the release announces."""
    assert profile(release).api_level == level


@pytest.mark.req("STR-API-011")
@pytest.mark.parametrize(
    ("demanded", "refused"),
    [
        (b"5", False),
        (b"+5", False),
        (b"-9", False),
        (b"6", True),
        (b"+6", True),
        (b"-", True),
        (b"+-1", True),
        (b"x", True),
    ],
)
def test_required_api_level_is_refused_if_too_high_or_not_an_integer(demanded: bytes, *, refused: bool) -> None:
    """A required API level may have a sign, and a non-integer is refused."""
    assert profile("2.15.0").refuses_api_level(demanded) == refused


def test_fields_and_requests_of_later_releases_are_unknown() -> None:
    """A release does not know the additions of later releases, and the newest release knows all of them."""
    assert "allow_atomic" in profile("2.11.11").newer_members
    assert "allow_atomic" not in profile("2.12.0").newer_members
    assert profile("2.12.8").newer_requests - profile("2.14.0").newer_requests == {"CONSUMER.RESET"}
    assert DEFAULT.newer_members == DEFAULT.newer_requests == frozenset()
