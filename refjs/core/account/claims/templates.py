"""Expansion of the placeholders in a scoped signing key's permission template (PRO-AUT-014).

The supported placeholders are ``{{name()}}``, ``{{subject()}}``, ``{{tag(T)}}``, ``{{account-name()}}``,
``{{account-subject()}}`` and ``{{account-tag(T)}}``. Placeholders are case-insensitive and may be padded with spaces.
If a tag ``T:value`` has several values, the template expands to one subject per value.
"""

import itertools
import re
from dataclasses import replace
from typing import Final, final

from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.jwt import Claims
from refjs.core.account.config import Permissions, SubjectRule
from refjs.core.subject.grammar import is_valid_pattern

_PLACEHOLDER: Final = re.compile(r"\{\{([^{}]*)\}\}")
_TAG: Final = re.compile(r"(account-)?tag\((.*)\)")


@final
class Template:
    """Expands permission templates for one user of an account."""

    def __init__(self, user: Claims, account: Claims) -> None:
        self._user = user
        self._account = account
        self._simple = {
            "name()": user.name,
            "subject()": user.subject,
            "account-name()": account.name,
            "account-subject()": account.subject,
        }

    def expand_permissions(self, permissions: Permissions) -> Permissions:
        """Expand all placeholders in ``permissions``. Raise ``ClaimsError`` if a deny entry cannot be expanded."""
        return replace(
            permissions,
            publish=self._expand_rule(permissions.publish),
            subscribe=self._expand_rule(permissions.subscribe),
        )

    def _expand_rule(self, rule: SubjectRule) -> SubjectRule:
        """Expand the placeholders in the allow and deny lists of one permission rule.

        An allow entry is dropped if it expands to no valid subject. A deny entry that expands to no valid subject
        raises ``ClaimsError``.
        """
        allow = tuple([each for text in rule.allow or () for each in self._expand_subject(text)])
        deny = [] if allow or not rule.allow else [">"]
        for text in rule.deny:
            filled = self._expand_subject(text)
            if not filled:
                raise ClaimsError("User JWT generated invalid permissions")
            deny += filled
        return SubjectRule(allow or None, tuple(deny))

    def _expand_subject(self, text: str) -> list[str]:
        """Return the valid subjects to which ``text`` expands. Text without placeholders is returned unchanged."""
        calls = _PLACEHOLDER.findall(text)
        if not calls:
            return [text]
        rest = _PLACEHOLDER.split(text)[::2]
        choices = itertools.product(*[self._resolve_placeholder(call.strip().lower()) for call in calls])
        filled = ["".join([rest[0], *[a + b for a, b in zip(choice, rest[1:], strict=True)]]) for choice in choices]
        return [each for each in filled if each.split() == [each] and is_valid_pattern(each.encode())]

    def _resolve_placeholder(self, call: str) -> list[str]:
        if call in self._simple:
            return [self._simple[call]]
        tag = _TAG.fullmatch(call)
        if tag is None:
            raise ClaimsError("User JWT generated invalid permissions")
        prefix = tag[2] + ":"
        owner = self._account if tag[1] else self._user
        return [each.removeprefix(prefix) for each in owner.tags if each.startswith(prefix)]
