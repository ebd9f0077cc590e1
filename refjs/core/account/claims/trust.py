"""The operators that a server in operator mode trusts (PRO-AUT-004, CFG-TOP-008)."""

from typing import Final, final

from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.claim_token import AccountClaims, OperatorClaims, read_operator_jwt
from refjs.core.account.claims.jwt import Claims, Verify
from refjs.core.account.claims.nkey import Role, is_public_key
from refjs.core.account.config import TrustConfig
from refjs.core.types.units import SECOND, Nanos

VERSION_PARTS: Final = 3


@final
class Trust:
    """The server's trusted operators and the keys that may sign account JWTs."""

    def __init__(self, config: TrustConfig, verify: Verify) -> None:
        """Parse the operator JWTs in ``config``.

        If an operator JWT or key is invalid, raise ``ClaimsError``, which prevents the server from starting.
        """
        self.operators: list[OperatorClaims] = [read_operator_jwt(token, verify) for token in config.operators]
        self._keys: dict[str, None] = dict.fromkeys(config.trusted_keys)
        for operator in self.operators:
            if not operator.strict_signing_keys:
                self._keys[operator.claims.subject] = None
            self._keys.update(dict.fromkeys(operator.signing_keys))
        for key in self._keys:
            if not is_public_key(key, Role.OPERATOR):
                raise ClaimsError(f'trusted Keys "{key}" are required to be a valid public operator nkey')

    @property
    def system_account(self) -> str:
        """The system account named in the operator JWTs, or an empty string if no operator names one."""
        return next((each.system_account for each in self.operators if each.system_account), "")

    def check_server_version(self, release: str) -> None:
        """Raise ``ClaimsError`` if an operator requires a server version newer than ``release``."""
        have = _parse_version(release)
        for operator in self.operators:
            if not operator.assert_server_version:
                continue
            want = _parse_version(operator.assert_server_version)
            for part, expected, actual in zip(("major", "minor", "update"), want, have, strict=True):
                if expected > actual:
                    raise ClaimsError(
                        f"operator {operator.claims.subject} expected {part} version {expected} > "
                        f"server {part} version {actual}"
                    )
                if expected < actual:
                    break

    def is_trusted_issuer(self, issuer: str) -> bool:
        """Return whether ``issuer`` may sign account JWTs."""
        return issuer in self._keys

    def find_expired_operator(self, issuer: str, now: Nanos) -> Claims | None:
        """Return the claims of the operator that owns the key ``issuer`` if they have expired (PRO-AUT-020)."""
        owners = [each.claims for each in self.operators if issuer in (each.claims.subject, *each.signing_keys)]
        return owners[0] if owners and all(0 < each.expires < now // SECOND for each in owners) else None

    def accepts_account_claims(self, account: str, claims: AccountClaims, now: Nanos) -> bool:
        """Return whether ``claims`` belong to ``account``, are signed by a trusted key and are currently valid."""
        made = claims.claims
        return made.subject == account and self.is_trusted_issuer(made.issuer) and not validity_period_error(made, now)


def validity_period_error(claims: Claims, now: Nanos) -> str:
    """Return an error message if ``claims`` are expired or not yet valid at ``now``, otherwise an empty string."""
    seconds = now // SECOND
    if claims.expires and claims.expires < seconds:
        return "claim is expired"
    if claims.not_before > seconds:
        return "claim is not yet valid"
    return ""


def _parse_version(text: str) -> list[int]:
    parts = text.split(".")
    if len(parts) != VERSION_PARTS or not all(part.isdecimal() for part in parts):
        raise ClaimsError(f"invalid semver {text}")
    return [int(part) for part in parts]
