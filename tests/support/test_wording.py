"""People's text is shown as they wrote it, and nothing in it acts on a terminal or reorders other text."""

import unicodedata

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from refjs.explain_rules.phrases import printable
from refjs.support.terminal import escape_control_chars
from refjs.support.wording import escape_non_printable
from tests.support.texts import DECEPTIVE_TEXTS, PEOPLES_TEXTS


@pytest.mark.parametrize("language", PEOPLES_TEXTS)
def test_spaces_and_joiners_of_a_script_are_kept(language: str) -> None:
    """Python calls each of these texts unprintable."""
    text = PEOPLES_TEXTS[language]
    assert (text.isprintable(), escape_control_chars(printable(text.encode()))) == (False, text)


@pytest.mark.parametrize(("text", "shown"), DECEPTIVE_TEXTS.items(), ids=ascii)
def test_overrides_and_stray_invisible_characters_are_escaped(text: str, shown: str) -> None:
    """An override is escaped in any script, and a joiner only where no script needs it."""
    assert escape_non_printable(text) == shown


def test_long_text_is_shortened_between_characters() -> None:
    """The limit counts characters, whatever their size in bytes."""
    assert [printable(("😀" * count).encode(), 2) for count in (2, 3)] == ["😀😀", "😀😀…"]


@settings(max_examples=150, derandomize=True, deadline=None)
@given(st.text(st.characters(categories=("C", "Z")) | st.characters(categories=["Cf"]) | st.sampled_from("aی🏴")))
def test_escaped_text_has_no_control_character_and_does_not_change_again(text: str) -> None:
    """Text passes through several layers, each of which escapes it."""
    shown = escape_non_printable(text)
    assert escape_non_printable(shown) == escape_control_chars(shown) == shown
    assert not {unicodedata.category(each) for each in shown} & {"Cc", "Cs", "Cn", "Zl", "Zp"}
