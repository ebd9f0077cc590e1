"""Moves a cluster to a later rule set once all its servers can follow it (docs/internals/contributing.md).

The meta leader records the rule set in the metadata log. A server never returns to an older version, so the entry
states a fact that stays true even if it does not commit. Every server that has the entry can therefore follow the rule
set at once, also after a restart and before the metadata has a leader.
"""

from typing import final

from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.routes.roster import Roster
from refjs.core.engine.cluster_view import ClusterView
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.raft.messages import EntryKind
from refjs.core.replica.metadata_entries import RaiseRules, read_recorded_rules, read_snapshot_rules
from refjs.core.types.rule_set import LATEST_RULES, RuleSet
from refjs.core.types.units import Nanos


def read_stored_rules(meta: Group) -> RuleSet:
    """Return the latest rule set in a metadata log that has just been opened, whether or not its entry is committed."""
    state = meta.raft.state
    entries = state.memory_log.slice(state.applied + 1, state.memory_log.last_index)
    recorded = [read_recorded_rules(each.data) for each in entries if each.kind is EntryKind.NORMAL]
    return max([read_snapshot_rules(b"" if state.restoring is None else state.restoring.data), *recorded])


@final
class RulesInForce:
    """Proposes the latest rule set while this server is the meta leader."""

    def __init__(self, view: ClusterView, roster: Roster) -> None:
        self._view = view
        self._roster = roster
        self._proposed_in = 0
        """The term in which this server last proposed the rule set."""

    def raise_if_all_can_follow(self, meta: Group, jetstream: JetStream, now: Nanos) -> None:
        """Propose the latest rule set if every member, and every other server that is online, has announced it."""
        if jetstream.recorded_rules == LATEST_RULES or self._proposed_in == meta.raft.term or not jetstream.leads():
            return
        online = [each for each in self._roster.others if self._roster.is_online(each, now)]
        servers = [*meta.raft.members.everybody(), *online]
        if self._view.rules == LATEST_RULES or all(self._roster.can_follow(each, LATEST_RULES) for each in servers):
            self._proposed_in = meta.raft.term
            self._view.rules = LATEST_RULES  # From now on, no older server may join.
            jetstream.propose(RaiseRules(LATEST_RULES))
