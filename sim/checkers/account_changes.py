"""Checks that every server enforces the latest change to each account (PRO-AUT-019, PRO-AUT-021)."""

from typing import Final

from refjs.core.types.units import SECOND, Nanos
from sim.checkers.evidence import Evidence
from sim.checkers.verdict import Finding, Verdict, format_violation, seconds, verdict_from_findings
from sim.histories.records import AccountChanged, AccountChangeSent, LoginTried, Mark

GRACE_NS: Final[Nanos] = 8 * SECOND
"""The time that all servers have to apply a confirmed change, counted from the end of the faults at the earliest."""


def check_logins_match_accounts(evidence: Evidence) -> Verdict:
    """Check each login against the changes to its account that the server may or must have seen.

    A server must enforce a change that it confirmed itself, or a later one, even during faults and after a restart. It
    must enforce any other confirmed change after the faults have ended and the grace period has passed.
    """
    confirmed = {each.number: each for each in evidence.of(AccountChanged)}
    wiped = {mark.server for mark in evidence.marks if mark.mark is Mark.WIPED}
    changes, logins = evidence.of(AccountChangeSent), evidence.of(LoginTried)
    findings: list[Finding] = []
    for login in logins:
        sent = [each for each in changes if each.account == login.account and each.at <= login.at]
        due = [
            each
            for each in sent
            if _must_be_applied_before_login(confirmed.get(each.number), login, evidence.quiet_at, wiped)
        ]
        possible = {each.change == "open" for each in sent if not due or each.number >= due[-1].number}
        if not due:
            possible |= {False}  # The account may not exist yet.
        if (not login.error) not in possible:
            cause = f"after '{due[-1].change}' at {seconds(due[-1].at)}" if due else "before the account was opened"
            request = f"login to the account {login.account} (sent at {seconds(login.since)})"
            expected = f"{'success' if login.error else 'a refusal'} {cause}"
            actual = f"refused the user ({login.error})" if login.error else "admitted the user"
            findings.append(format_violation(login.at, request, expected=expected, actual=f"{login.server} {actual}"))
    return verdict_from_findings(
        "accounts", "every server enforces the latest change to an account", findings, examined=len(logins)
    )


def _must_be_applied_before_login(
    change: AccountChanged | None, login: LoginTried, quiet_at: Nanos | None, wiped: set[str]
) -> bool:
    """Return whether the server must have applied a change before a login began."""
    if change is None:
        return False
    if change.server == login.server and login.server not in wiped and change.at <= login.since:
        return True
    return quiet_at is not None and max(change.at, quiet_at) + GRACE_NS <= login.since
