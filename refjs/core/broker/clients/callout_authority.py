"""The rules for which keys may sign auth callout responses and which accounts users may be assigned to (PRO-AUT-006).

The rules for an auth callout service come from either the server configuration or an account JWT.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import final

from refjs.core.account.account import Account
from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.claim_token import AccountClaims, UserClaims, UserLimits
from refjs.core.account.claims.claimed_config import effective_user_limits
from refjs.core.account.config import GLOBAL, CalloutConfig, Permissions
from refjs.core.broker.clients.claim_lookups import ClaimLookups
from refjs.core.broker.clients.claimed_accounts import MISSING, ClaimedAccounts, has_expired_operator
from refjs.core.engine.engine import Engine
from refjs.core.lazy_dataclass import dataclass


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
    """The public key of the account that issues the auth service's user JWTs.

    Unless the server is in operator mode, the issuer's key does not have to belong to an existing account.
    """

    xkey: str
    """The auth service's public encryption key, or an empty string if requests are not encrypted."""

    @abstractmethod
    def is_authorized_signer(self, key: str) -> bool:
        """Return whether ``key`` may sign responses for the auth service."""

    @abstractmethod
    def load_user_account(self, user: UserClaims, resume: Callable[[], None]) -> bool:
        """Load the user's account, and return whether ``resolve_account_and_limits`` can be called now.

        If not, ``resume`` runs later.
        """

    @abstractmethod
    def resolve_account_and_limits(self, user: UserClaims) -> UserAssignment:
        """Return the account and limits that the auth service has assigned to a user.

        If the auth service is not allowed to assign that account, raise ``ClaimsError`` with the message to log.
        """


@final
class ConfiguredAuthority(CalloutAuthority):
    """An auth callout service that is defined in the server configuration.

    The audience field of each user JWT names the account that the user joins.
    """

    def __init__(self, config: CalloutConfig, engine: Engine) -> None:
        accounts = engine.accounts
        account = accounts.get(config.account or GLOBAL)
        if account is None:
            raise ClaimsError(f'auth callout account "{config.account}" is not defined')
        self.account = account
        self.issuer = config.issuer
        self.xkey = config.xkey
        self._accounts = accounts
        self._is_strict = engine.profile.strict_jwts

    def is_authorized_signer(self, key: str) -> bool:
        return key == self.issuer

    def load_user_account(self, user: UserClaims, resume: Callable[[], None]) -> bool:
        return True

    def resolve_account_and_limits(self, user: UserClaims) -> UserAssignment:
        name, wanted, got = self.account.name, user.claims.audience, user.claims.issuer
        if got != self.issuer and self._is_strict:
            raise ClaimsError("Jwt: unknown issuer: jwt: issuer public key required")
        if got != self.issuer:
            raise ClaimsError(
                f'Wrong issuer for auth callout response on account "{name}", expected "{self.issuer}" got "{got}"'
            )
        account = self._accounts.get(wanted)
        if account is None:
            raise _invalid_account_error(wanted, name, "account missing")
        return UserAssignment(wanted, user.limits, account.config.default_permissions)


@final
class ClaimedAuthority(CalloutAuthority):
    """An auth callout service that is defined in an account JWT.

    The auth service may assign users to its own account or to any account in the JWT's ``allowed_accounts`` list.
    """

    def __init__(self, claims: AccountClaims, claimed: ClaimedAccounts, lookups: ClaimLookups, engine: Engine) -> None:
        account = engine.accounts.get(claims.claims.subject)
        assert account is not None, "an account must be registered once its claims are loaded"
        self.account = account
        self.issuer = claims.claims.subject
        self.xkey = claims.callout.xkey
        self._claimed = claimed
        self._lookups = lookups
        self._engine = engine

    def _current_claims(self) -> AccountClaims:
        """Return the callout account's current claims, which may have changed while the request was pending."""
        claims = self._claimed.get_loaded_claims(self.issuer)
        if claims is None:
            raise _invalid_account_error(self.issuer, self.issuer, MISSING)
        return claims

    def is_authorized_signer(self, key: str) -> bool:
        return self._current_claims().is_authorized_signer(key)

    def load_user_account(self, user: UserClaims, resume: Callable[[], None]) -> bool:
        _check_account_allowed(user.account, self._current_claims().callout.allowed_accounts, self.account.name)
        return self._lookups.load_account_for_login(user.account, resume)

    def resolve_account_and_limits(self, user: UserClaims) -> UserAssignment:
        name, wanted = self.account.name, user.account
        _check_account_allowed(wanted, self._current_claims().callout.allowed_accounts, name)
        found = self._claimed.find(wanted)
        if isinstance(found, str):
            raise _invalid_account_error(wanted, name, found)
        if self._claimed.is_expired(wanted) or has_expired_operator(self._engine, self._claimed, found):
            raise _invalid_account_error(wanted, name, "account expired")
        return UserAssignment(wanted, effective_user_limits(user, found), found.default_permissions)


def _check_account_allowed(wanted: str, allowed: tuple[str, ...], account: str) -> None:
    """Raise ``ClaimsError`` unless ``wanted`` is an allowed account or the auth service's own account."""
    if wanted != account and wanted not in allowed and "*" not in allowed:
        raise ClaimsError(
            f'Account "{wanted}" not permitted as valid account option for auth callout for account "{account}"'
        )


def _invalid_account_error(wanted: str, account: str, reason: str) -> ClaimsError:
    return ClaimsError(f'No valid account "{wanted}" for auth callout response on account "{account}": {reason}')
