"""The authority of an auth callout service, granted by the configuration or by an account JWT (PRO-AUT-006)."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import final

from refjs.account.account import Account
from refjs.account.claims.claim_fields import ClaimsError
from refjs.account.claims.claim_token import AccountClaims, UserClaims, UserLimits
from refjs.account.claims.claimed_config import limits_of
from refjs.account.config import GLOBAL, CalloutConfig, Permissions
from refjs.broker.clients.claimed_accounts import ClaimedAccounts
from refjs.engine.accounts import Accounts
from refjs.lazy_dataclass import dataclass


@final
@dataclass(frozen=True, slots=True)
class UserAssignment:
    """The account and limits assigned to a user that the auth service has approved."""

    account: str
    limits: UserLimits
    default: Permissions | None
    """The account's default permissions, which apply if the user JWT specifies no permissions."""


class CalloutAuthority(ABC):
    """The rules that determine which responses an auth callout service may give."""

    account: Account
    """The account in which the auth service subscribes to callout requests."""

    issuer: str
    """The public key of the issuing account. Outside operator mode, no account with this key needs to exist."""

    xkey: str
    """The auth service's public encryption key, or an empty string if requests are not encrypted."""

    @abstractmethod
    def may_sign(self, key: str) -> bool:
        """Return whether ``key`` may sign responses for the auth service."""

    @abstractmethod
    def assign(self, user: UserClaims) -> UserAssignment:
        """Return the user's account and limits. If they are not permitted, raise ``ClaimsError`` with the log text."""


@final
class ConfiguredAuthority(CalloutAuthority):
    """An auth service defined in the configuration. The audience of each user JWT names the user's account."""

    def __init__(self, config: CalloutConfig, accounts: Accounts) -> None:
        account = accounts.get(config.account or GLOBAL)
        if account is None:
            raise ClaimsError(f'auth callout account "{config.account}" is not defined')
        self.account = account
        self.issuer = config.issuer
        self.xkey = config.xkey
        self._accounts = accounts

    def may_sign(self, key: str) -> bool:
        return key == self.issuer

    def assign(self, user: UserClaims) -> UserAssignment:
        name, wanted, got = self.account.name, user.claims.audience, user.claims.issuer
        if got != self.issuer:
            raise ClaimsError(
                f'Wrong issuer for auth callout response on account "{name}", expected "{self.issuer}" got "{got}"'
            )
        account = self._accounts.get(wanted)
        if account is None:
            raise _nowhere(wanted, name, "account missing")
        return UserAssignment(wanted, user.limits, account.config.default_permissions)


@final
class ClaimedAuthority(CalloutAuthority):
    """An auth service defined in an account JWT. The service may also assign users to the JWT's allowed accounts."""

    def __init__(self, claims: AccountClaims, claimed: ClaimedAccounts, accounts: Accounts) -> None:
        account = accounts.get(claims.claims.subject)
        assert account is not None, "an account must be registered once its claims are loaded"
        self.account = account
        self.issuer = claims.claims.subject
        self.xkey = claims.callout.xkey
        self._claims = claims
        self._claimed = claimed

    def may_sign(self, key: str) -> bool:
        return self._claims.may_sign(key)

    def assign(self, user: UserClaims) -> UserAssignment:
        name, wanted = self.account.name, user.account
        _permit(wanted, self._claims.callout.allowed_accounts, name)
        found = self._claimed.find(wanted)
        if isinstance(found, str):
            raise _nowhere(wanted, name, found)
        return UserAssignment(wanted, limits_of(user, found), found.default_permissions)


def _permit(wanted: str, allowed: tuple[str, ...], account: str) -> None:
    """Raise ``ClaimsError`` unless ``wanted`` is an allowed account or the auth service's own account."""
    if wanted != account and wanted not in allowed and "*" not in allowed:
        raise ClaimsError(
            f'Account "{wanted}" not permitted as valid account option for auth callout for account "{account}"'
        )


def _nowhere(wanted: str, account: str, reason: str) -> ClaimsError:
    return ClaimsError(f'No valid account "{wanted}" for auth callout response on account "{account}": {reason}')
