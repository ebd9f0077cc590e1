"""The ``/subsz`` page, which shows subscription counts, matching statistics and subscriptions (EVT-MON-004)."""

from typing import final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.broker.monitoring.page_options import BadOptionError, PageOptions
from refjs.core.broker.monitoring.page_source import (
    PageSource,
    effective_offset_and_limit,
    format_ratio,
    subscription_json,
)
from refjs.core.engine.connection import Connection
from refjs.core.lazy_dataclass import dataclass
from refjs.core.subject.grammar import is_valid_literal, matches
from refjs.core.types.json_members import Members, json_array


@final
@dataclass(slots=True)
class SubszOptions:
    """The options of the ``/subsz`` page.

    If ``account`` is set, the page lists only that account's subscriptions. If ``test`` is set, the page lists only the
    subscriptions that match that publish subject.
    """

    subs: bool = False
    offset: int = 0
    limit: int = 0
    account: str = ""
    test: str = ""


def read_subsz_options(given: PageOptions) -> SubszOptions:
    """Parse the ``/subsz`` options. Raise ``BadOptionError`` if an option is invalid."""
    return SubszOptions(
        subs=given.get_bool("subs"),
        offset=given.get_integer("offset"),
        limit=given.get_integer("limit"),
        account=given.get_string("acc", "account"),
        test=given.get_string("test"),
    )


def subsz(source: PageSource, options: SubszOptions) -> str:
    """Return the ``/subsz`` page. Raise ``BadOptionError`` if ``test`` is not a valid publish subject."""
    if options.test and not is_valid_literal(options.test.encode()):
        raise BadOptionError(f"invalid test subject, must be valid publish subject: {options.test}")
    accounts = [a for a in source.accounts() if not options.account or a.name == options.account]
    offset, limit = effective_offset_and_limit(options.offset, options.limit)
    members = source.head()
    add_sublist_stats(members, accounts)
    found: list[tuple[Account, Subscription]] = []
    if options.subs:
        found = [(a, s) for a in accounts for s in a.subscriptions() if _matches_test_subject(s, options.test)]
    members.number("total", len(found))
    members.number("offset", offset)
    members.number("limit", limit)
    shown = found[offset : offset + limit]
    if shown:
        members.add_raw_json("subscriptions_list", json_array([_subscription_json(s, a) for a, s in shown]))
    return members.to_json()


def _matches_test_subject(subscription: Subscription, test: str) -> bool:
    return not test or matches(subscription.subject, test.encode())


def add_sublist_stats(members: Members, accounts: list[Account]) -> None:
    """Add the subscription matching and cache statistics of ``accounts`` to ``members``."""
    fanouts = [fanout for account in accounts for fanout in account.cached_route_receiver_counts()]
    matched = sum([account.matches for account in accounts])
    missed = sum([account.misses for account in accounts])
    members.number("num_subscriptions", sum([len(account) for account in accounts]))
    members.number("num_cache", len(fanouts))
    members.number("num_inserts", sum([account.inserts for account in accounts]))
    members.number("num_removes", sum([account.removes for account in accounts]))
    members.number("num_matches", matched)
    members.add_raw_json("cache_hit_rate", format_ratio(matched - missed, matched))
    members.number("max_fanout", max(fanouts, default=0))
    members.add_raw_json("avg_fanout", format_ratio(sum(fanouts), len(fanouts)))


def _subscription_json(subscription: Subscription, account: Account) -> str:
    client = subscription.client
    conn = client.id if isinstance(client, Connection) else 0
    return subscription_json(subscription, conn, (account.name, account.tag))
