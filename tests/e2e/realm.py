"""An operator with its accounts and users, for real servers."""

from pathlib import Path

from refjs.testing.identities import (
    JETSTREAM,
    UNLIMITED,
    Key,
    account_key,
    account_token,
    credentials,
    operator_key,
    operator_token,
    user_key,
    user_token,
)


class Realm:
    """An operator with a system account and one ordinary account."""

    def __init__(self) -> None:
        self.operator, self.system, self.account = operator_key(), account_key(), account_key()
        self.claimed = operator_token(self.operator)

    def config(self, resolver: str, **body: object) -> str:
        """Return the configuration of a server that trusts the operator."""
        limits = {**UNLIMITED, **JETSTREAM}
        account = account_token(self.account, self.operator, name="A", **{"limits": limits, **body})
        return f"""
            operator: {self.claimed}
            system_account: {self.system.public}
            resolver: {resolver}
            resolver_preload {{
                {self.system.public}: {account_token(self.system, self.operator, name="SYS")}
                {self.account.public}: {account}
            }}"""

    def credentials(self, path: Path, account: Key, **body: object) -> str:
        """Write the credentials of a new user, and return the file name."""
        key = user_key()
        path.write_text(credentials(user_token(key, account, **body), key))
        return str(path)
