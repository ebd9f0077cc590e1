"""Texts with invisible characters, for the tests of terminals and pages."""

from typing import Final

PEOPLES_TEXTS: Final = {
    "Japanese": "山田\u3000太郎",
    "Persian": "نمی\u200cخواهم\u200f!",  # noqa: RUF001 - Persian letters
    "French": "prix\u202f: 5\u00a0€",
    "Thai": "ภาษา\u200bไทย",
    "joined emoji": "👩\u200d💻 🏳\ufe0f\u200d🌈",
    "flag": "🏴\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f",
}
DECEPTIVE_TEXTS: Final = {
    "日\u202e本\u2066": "日\\u202e本\\u2066",
    "orders\u200b.new": "orders\\u200b.new",
    "a\U000e0041b": "a\\U000e0041b",
    "é\U000e0041": "é\\U000e0041",
    "one\u2028two": "one\\u2028two",
}
"""Each text, and how it is shown."""
