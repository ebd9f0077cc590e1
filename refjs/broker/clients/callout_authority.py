"""On whose behalf a service decides about users: an account that is configured so, or claims so (PRO-AUT-006)."""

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
    """Where a user that the service vouches for is put, and what is claimed for such a user."""

    account: str
    limits: UserLimits
    default: Permissions | None
    """What users without claimed permissions may do in that account."""


class CalloutAuthority(ABC):
    """What a service may decide."""

    account: Account
    """Where the service listens."""

    issuer: str
    """The key of the deciding account, which need not exist where accounts are configured."""

    xkey: str
    """The key of the service's sealed boxes; empty: there are none."""

    @abstractmethod
    def may_sign(self, key: str) -> bool:
        """Tell whether an answer signed by ``key`` is one of the service."""

    @abstractmethod
    def assign(self, user: UserClaims) -> UserAssignment:
        """Return where a user goes; raise ``ClaimsError`` where the service may not say so, in the log's words."""


@final
class ConfiguredAuthority(CalloutAuthority):
    """The service of a configuration: it names the account of a user as the audience of the user's token."""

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
    """The service that an account claims for its users: it may put them into the accounts that are claimed as well."""

    def __init__(self, claims: AccountClaims, claimed: ClaimedAccounts, accounts: Accounts) -> None:
        account = accounts.get(claims.claims.subject)
        assert account is not None, "an account is there once its claims are known"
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
    """Raise ``ClaimsError`` where a user may not be put into ``wanted``; the service's own account is always good."""
    if wanted != account and wanted not in allowed and "*" not in allowed:
        raise ClaimsError(
            f'Account "{wanted}" not permitted as valid account option for auth callout for account "{account}"'
        )


def _nowhere(wanted: str, account: str, reason: str) -> ClaimsError:
    return ClaimsError(f'No valid account "{wanted}" for auth callout response on account "{account}": {reason}')
