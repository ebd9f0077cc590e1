"""Groups failures into findings. Two failures are grouped only if there is evidence that they have one cause.

The evidence is tried in order of strength:

1. Within a test, the failures after a wrong change of state are its consequences.
2. Across tests, failures have the same rule, the same wrong check, or the same symptom and settings.
3. A group joins one whose trigger it contains, if that group's effect can lead to its own.
4. A trace that was not shrunk contains many triggers. It joins the group that fits best, and never joins two groups.

Every failure remains listed in its finding, together with the evidence.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from functools import cached_property
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from refjs.conform import levels
from refjs.conform.deviation import Deviation, Severity
from refjs.conform.language.vector import NO_RULE
from refjs.conform.owned.crash_logs import drop_varying_parts, extract_stack_trace
from refjs.conform.releases import known_failure_baseline, last_failing_releases
from refjs.conform.reports import rules
from refjs.conform.reports.contrast import Kind, failing_step, is_read_only, operation_name_of_step
from refjs.conform.reports.effects import Check, Effect, changes_later_state, find_effect
from refjs.conform.reports.harm import classify_harm
from refjs.conform.reports.identity import GENERIC_CODES, Symptom, symptom_of
from refjs.conform.reports.passes import Passes
from refjs.conform.reports.settings import Setting, settings_used_by_steps
from refjs.conform.reports.severity import ORDER
from refjs.conform.reports.triggers import Trigger, find_fatal_steps, find_trigger, list_shared_settings
from refjs.conform.running.interpreter import step_index_from_location
from refjs.core.types.release_behaviour import RELEASES

SAME_ID: Final = "same rule or settings, and same symptom"
SAME_RULE: Final = "same rule and symptom"
SAME_ERROR: Final = "same wrong error"
NEVER_RIGHT: Final = "no vector got this right"
CONTAINS: Final = "same symptom, and the test contains a simpler failing test"
SAME_TRIGGER: Final = "the test contains the trigger of the main failure"
PROBABLE: Final = "the trace was not shrunk, and has another symptom, so it may have another cause"
BASIC: Final = "same harm as in several tests that use no special setting"
SAME_FIELD: Final = "same wrong field, which does not depend on the stored messages"
SAME_INPUT: Final = "the server does not survive the same request or field"
SAME_RELEASES: Final = "same rule, and the same nats-server releases fail it"
SAME_FLOOR: Final = "both tests show a wrong ack floor of a new consumer"
SAME_STACK: Final = "same stack trace"
CONSEQUENCE: Final = "occurs only together with the main failure"

_CREATES_CONSUMER: Final = ("CONSUMER.CREATE", "CONSUMER.DURABLE.CREATE")
_NEGATIVE: Final = re.compile(r"^-\d+")
_BASIC_TESTS: Final = 3
"""One or two tests without a trigger may still depend on something rare, such as a subject or a timing."""


@final
class _Node:
    """A failure, its derived properties, and its link in the union-find structure."""

    def __init__(self, failure: Deviation, position: int, release: str) -> None:
        self.failure = failure
        self.position = position
        self.symptom = symptom_of(failure)
        self.test: Hashable = failure.vector or id(failure.trace or failure)
        main_rules = failure.test.requirements if failure.test else failure.rules
        self.rule = main_rules[0] if main_rules and main_rules[0] != NO_RULE else ""
        self.evidence = ""
        self.fix = last_failing_releases(failure.vector, release)
        """Identifies the nats-server releases that fixed the failure. A root holds the value for its whole group."""
        self._parent = self

    @cached_property
    def settings(self) -> frozenset[Setting]:
        # A create and an update validate a configuration in the same way.
        ignored = {Setting("STREAM.UPDATE")} if self.check[:2] == ("STREAM.CONFIG", Kind.ACCEPTED) else set()
        return frozenset(settings_used_by_steps(self.failure.earlier)) - ignored

    @cached_property
    def setting_kinds(self) -> frozenset[Setting]:
        return frozenset(each.kind for each in self.settings)

    @cached_property
    def trigger(self) -> Trigger:
        return find_trigger(self.failure)

    @cached_property
    def effect(self) -> Effect:
        return Effect() if self.failure.fatal else find_effect(self.failure)

    @property
    def uses_streams(self) -> bool:
        return any(operation_name_of_step(step) == "STREAM.CREATE" for step in self.failure.earlier)

    @property
    def check(self) -> Symptom:
        """The symptom without the way in which the server missed the expectation."""
        if self.symptom.kind in {Kind.ACCEPTED, Kind.OTHER_ERROR}:
            return self.symptom._replace(kind=Kind.ACCEPTED, actual="")
        return self.symptom._replace(actual="") if self.symptom.field else self.symptom

    @property
    def simplest_first_key(self) -> tuple[int, int, int]:
        """A sort key that puts the simplest test first, and the earliest failure within a test."""
        return len(self.setting_kinds), len(self.failure.earlier), self.position

    @property
    def root(self) -> _Node:
        node = self
        while node._parent is not node:
            node._parent = node = node._parent._parent  # noqa: SLF001 (the same class)
        return node

    def try_merge_into_group(self, other: _Node, evidence: str) -> bool:
        """Move this node's group into the group of ``other``. Return False if different releases fixed the groups."""
        own, target = self.root, other.root
        if own.fix and target.fix and own.fix != target.fix:
            return False
        if own is not target:
            own._parent, target.fix = target, target.fix or own.fix  # noqa: SLF001 (the same class)
            self.evidence, other.evidence = self.evidence or evidence, other.evidence or evidence
        return True


def group_into_findings(
    failures: Sequence[Deviation], passes: Passes | None = None, *, by_fix: bool = True
) -> list[Deviation]:
    """Group ``failures`` into findings, and return the finding to fix first at the front.

    The failures of one test must be in the order in which they occurred. With ``by_fix``, the known bugs of a
    nats-server release stay apart if different releases fixed them.
    """
    release = passes.version if passes is not None and by_fix else ""
    nodes = [_Node(failure, position, release) for position, failure in enumerate(failures)]
    harmful = [node for node in nodes if node.failure.imitation is None and not node.failure.missing]
    consequences = _attach_failures_after_wrong_state(harmful)
    _merge_groups_with_equal_key(
        (node for node in nodes if node.position not in consequences), lambda node: node.failure.id, SAME_ID
    )
    causes = [node for node in harmful if node.position not in consequences]
    _merge_failures_across_tests(causes, passes or Passes(None))
    consequences |= _attach_consequences_to_causes(causes)
    _merge_groups_by_trigger([node for node in causes if node.position not in consequences])
    groups = _group_nodes_by_key(nodes, lambda node: id(node.root))
    return sorted_by_urgency(_make_finding_ids_unique([_build_finding(group, consequences) for group in groups]))


def _make_finding_ids_unique(findings: Sequence[Deviation]) -> Iterator[Deviation]:
    """Add the vector to the IDs that several findings share. A baseline accepts that form too."""
    uses = Counter(each.id for each in findings)
    for finding in findings:
        vector = next(each.vector for each in finding.failures if each.id == finding.id)
        yield finding if uses[finding.id] == 1 else replace(finding, id=f"{finding.id}@{vector or 'trace'}")


def merge_crashes_by_stack_trace(findings: Iterable[Deviation]) -> list[Deviation]:
    """Merge the crashes whose logs show the same stack trace. Those logs exist only after the reproductions ran."""
    merged: dict[Hashable, Deviation] = {}
    for finding in sorted(findings, key=lambda each: (each.test is None, not each.reproduced)):
        key = extract_stack_trace(finding.log) or id(finding)
        first = merged.setdefault(key, finding)
        if first is not finding:
            failures = [*first.failures, *(replace(each, evidence=SAME_STACK) for each in finding.failures)]
            merged[key] = replace(first, failures=failures, explains=first.explains + finding.explains)
    return list(merged.values())


def sorted_by_urgency(findings: Iterable[Deviation]) -> list[Deviation]:
    """Put security findings first. Then sort by level, crashes first, by severity and by the number of failed tests."""

    def urgency(each: Deviation) -> tuple[object, ...]:
        is_security = each.severity is Severity.SECURITY
        return (
            not is_security,
            levels.deviation_sort_key(each),
            not each.fatal,
            ORDER[each.severity],
            -each.explains,
            each.id,
        )

    return sorted(findings, key=urgency)


def _group_nodes_by_key(nodes: Iterable[_Node], key: Callable[[_Node], Hashable]) -> list[list[_Node]]:
    """Group nodes by ``key``, and omit the nodes whose key is None."""
    groups: defaultdict[Hashable, list[_Node]] = defaultdict(list)
    for node in nodes:
        groups[key(node)].append(node)
    groups.pop(None, None)
    return list(groups.values())


def _merge_groups_with_equal_key(nodes: Iterable[_Node], key: Callable[[_Node], Hashable], evidence: str) -> None:
    for group in _group_nodes_by_key(nodes, key):
        firsts: list[_Node] = []
        for node in group:
            if not any(node.try_merge_into_group(first, evidence) for first in firsts):
                firsts.append(node)


# ---------------------------------------------------------------------------------- evidence across several tests


def _merge_failures_across_tests(nodes: Sequence[_Node], passes: Passes) -> None:
    _link_by_check(nodes)
    # A trace in which one error replaces another may have two bugs, and must not join their findings.
    nodes = [node for node in nodes if node.failure.trace is None or not all(node.effect[:2])]
    specific = [node for node in nodes if node.symptom.expected not in GENERIC_CODES]
    _merge_groups_with_equal_key(specific, lambda node: (node.rule, node.check) if node.rule else None, SAME_RULE)
    _link_crashes(nodes)
    _merge_groups_with_equal_key(nodes, _stateless_field_key, SAME_FIELD)
    misplaced = {node.test for node in nodes if node.symptom.field.startswith("delivered.")}
    _merge_groups_with_equal_key(
        (node for node in nodes if node.test not in misplaced), _initial_ack_floor_key, SAME_FLOOR
    )
    _merge_groups_with_equal_key(
        (node for node in specific if node.failure.is_concise),
        lambda node: _never_met_expectation_key(node, passes),
        NEVER_RIGHT,
    )
    concise = [node for node in nodes if node.failure.is_concise]
    for alike in _group_nodes_by_key(concise, lambda node: node.symptom if node.symptom.field else node.check):
        _link_to_simpler_failure(alike, passes)
    firsts = [first for first, *_ in _group_nodes_by_key(nodes, lambda node: node.test)]
    if passes.version in RELEASES:
        known = known_failure_baseline(passes.version)
        failing = [node for node in firsts if node.failure.vector in known]
        _merge_groups_with_equal_key(failing, lambda node: (node.rule, tuple(node.failure.releases)), SAME_RELEASES)


def _link_by_check(nodes: Sequence[_Node]) -> None:
    """Link the failures that lack the same check, or that fail the same check although they should not.

    If one error replaces another, either check may be at fault. The failure then goes with the one that is at fault in
    a test without a second error, or else with the one that more tests show.
    """

    def find_alike(side: int, check: Check | None) -> list[_Node]:
        alike = by_code.get((side, check and check[:2]), ())
        return [node for node, other in alike if check is not None and check.matches(other)]

    by_code: defaultdict[Hashable, list[tuple[_Node, Check]]] = defaultdict(list)
    for node in nodes:
        for side, check in enumerate((node.effect.skipped, node.effect.added)):
            by_code[side, check and check[:2]] += [] if check is None else [(node, check)]
    blamed: dict[_Node, int] = {}
    for node in nodes:
        sides = [find_alike(side, check) for side, check in enumerate((node.effect.skipped, node.effect.added))]
        votes = [(sum(not all(each.effect[:2]) for each in alike), len(alike)) for alike in sides]
        side = blamed[node] = int(votes[1] > votes[0])
        earlier = (each for each in sides[side] if each is not node and blamed.get(each) == side)
        any(node.try_merge_into_group(each, SAME_ERROR) for each in earlier)


def _link_crashes(nodes: Sequence[_Node]) -> None:
    """Link the crashes and dropped connections whose last requests share their endpoint, or a field and its value.

    One mistake, such as an unchecked offset, is often in several handlers, which have different stack traces.
    """
    earlier: list[tuple[_Node, set[tuple[str, str]], str]] = []
    for node in (each for each in nodes if each.failure.fatal or each.symptom.kind == Kind.CLOSED):
        steps = find_fatal_steps(node.failure)
        fields = {(each.name, _NEGATIVE.sub("-", each.value)) for each in settings_used_by_steps(steps) if each.name}
        panic = _find_panic_message(node.failure.log)
        fields |= {(name, panic) for name in map(operation_name_of_step, steps) if panic and "." in name}
        for other, other_fields, other_panic in earlier:
            if fields & other_fields and (panic == other_panic or not panic or not other_panic):
                node.root.fix = ()  # Each handler may have been fixed in another release.
                node.try_merge_into_group(other, SAME_INPUT)
        earlier.append((node, fields, panic))


def _find_panic_message(log: str) -> str:
    """Return the message of a crash. It follows the exit code, except that Python prints it last."""
    lines = drop_varying_parts(log).splitlines()[1:] or [""]
    return lines[-1] if lines[0].startswith("Traceback") else lines[0]


def _stateless_field_key(node: _Node) -> Hashable:
    """Return a key for failures in a field such as a creation time or a setting, which few steps can affect."""
    return node.symptom if node.symptom.field and not node.effect.scope and not node.failure.test else None


def _initial_ack_floor_key(node: _Node) -> Hashable:
    """Return a key for failures in the ack floor of a new consumer.

    Many settings move the start position. If that position is right, none of them explains a wrong ack floor.
    """
    step = failing_step(node.failure)
    if step is None or not node.symptom.field.startswith("ack_floor."):
        return None
    changes = [
        operation_name_of_step(each) for each in node.failure.earlier if each.at <= step.at and not is_read_only(each)
    ]
    is_new = changes and changes[-1] in _CREATES_CONSUMER and {"ack", "CONSUMER.MSG.NEXT"}.isdisjoint(changes)
    return node.symptom if is_new else None


def _never_met_expectation_key(node: _Node, passes: Passes) -> Hashable:
    """Return a key for failures that miss a field, error code or protocol line that no passed vector received."""
    symptom = node.symptom
    if symptom.kind != Kind.MISSING and not symptom.expected:
        return None
    token = _missed_expectation(node)
    return (node.check, token) if passes.ran and not passes.passed_vector_checked_token(token) else None


def _missed_expectation(node: _Node) -> str:
    """Return the expectation that a failure missed, in the form that ``Passes`` uses."""
    if node.symptom.request == "recv":
        return str(node.failure.expected)
    return node.symptom.expected or node.symptom.field.rpartition(".")[2]


def _link_to_simpler_failure(alike: Sequence[_Node], passes: Passes) -> None:
    """Link each failure to the most specific simpler failure with the same symptom whose settings it also uses.

    The values of the settings must be equal too if a passed vector shows that other values work.
    """
    simpler: list[tuple[_Node, bool]] = []
    for node in sorted((each for each in alike if each.failure.earlier), key=lambda each: each.simplest_first_key):
        for other, any_value in reversed(simpler):
            contains = (
                other.setting_kinds <= node.setting_kinds
                if any_value
                else other.settings and other.settings <= node.settings
            )
            if contains and node.try_merge_into_group(other, CONTAINS):
                break
        else:
            simpler.append(
                (
                    node,
                    len(alike) > 1
                    and not passes.passed_vector_checked_token(_missed_expectation(node), node.setting_kinds),
                )
            )


def _response_object_key(node: _Node) -> Hashable:
    """Return a key for the response object, such as a stream's state, that has the wrong field."""
    parent = node.symptom.field.rpartition(".")[0]
    return (node.symptom.request, parent) if node.symptom.field and parent != "config" else node.check


# --------------------------------------------------------------------------------------------- evidence of a trigger


class _Cause(NamedTuple):
    """A group of failures in concise tests. ``trigger`` has only what all those tests share."""

    nodes: Sequence[_Node]
    trigger: Trigger

    def rate(self, node: _Node, trigger: Trigger) -> tuple[bool, bool, bool, int] | None:
        """Return how well this cause explains a failure with ``trigger``, or None if it does not."""
        needs, uses, is_trace = self.trigger.needs, trigger.uses, node.failure.trace is not None
        is_same = any(each.check == node.check for each in self.nodes)
        leading = [each.effect.scope for each in self.nodes if _can_lead_to(each, node, trigger)]
        is_specific = is_same and is_trace and bool(node.symptom.field or node.symptom.expected)
        is_contained = needs <= uses and (bool(needs) or is_specific)
        # Shrinking can get stuck with a setting that the bug does not need.
        is_similar = is_same and is_trace and 2 * len(needs & uses) >= len(needs) > 0
        # Another symptom that needs a further operation points to a bug in that operation.
        can_follow = leading and not (node.failure.is_concise and trigger.operations - self.trigger.uses)
        if not ((is_contained and (is_same or can_follow)) or is_similar):
            return None
        return is_contained, is_same, node.effect.scope in leading, len(needs)


def _merge_groups_by_trigger(nodes: Sequence[_Node]) -> None:
    """Attach each group that shows a wrong state to the simpler group that explains it best, if there is one."""
    _link_to_basic_failure(nodes)
    groups = _group_nodes_by_key(nodes, lambda node: id(node.root))
    concise = [kept for group in groups if (kept := [node for node in group if node.failure.is_concise])]
    concise = [[node for node in group if not all(node.effect[:2])] or group for group in concise]
    causes: list[_Cause] = []
    for cause in sorted(map(_describe_cause, concise), key=_simplest_cause_first_key):
        node = cause.nodes[0]
        is_open = all(each.effect.scope and not any(each.effect[:2]) for each in cause.nodes)
        if not (is_open and _join_best_cause(node, cause.trigger, causes)):
            causes.append(cause)
    left = [group[0] for group in groups if not any(node.failure.is_concise for node in group)]
    left = [node for node in left if any(node.effect[:2]) or not _join_best_cause(node, node.trigger, causes)]
    unexplained = [node for node in left if node.effect.scope and not any(node.effect[:2])]
    _merge_groups_with_equal_key(unexplained, lambda node: node.check, CONTAINS)
    _merge_groups_with_equal_key(unexplained, lambda node: classify_harm(node.failure), PROBABLE)


def _link_to_basic_failure(nodes: Sequence[_Node]) -> None:
    """Link all missing or surplus messages to those that several tests show without any trigger."""
    of_state = [node for node in nodes if node.effect.surplus and not any(node.effect[:2]) and node.uses_streams]
    plain = (node for node in of_state if node.failure.is_concise and not node.trigger.needs)
    for alike in _group_nodes_by_key(plain, lambda node: node.effect):
        if len({node.test for node in alike}) >= _BASIC_TESTS:
            basic = min(alike, key=lambda node: node.simplest_first_key)
            for node in of_state:
                if node.effect.surplus == basic.effect.surplus and _can_lead_to(basic, node, node.trigger):
                    node.try_merge_into_group(basic, BASIC)


def _can_lead_to(cause: _Node, node: _Node, trigger: Trigger) -> bool:
    is_fed = any(each.name.startswith(("retention", "mirror.", "sources")) for each in trigger.uses)
    return cause.effect.can_lead_to(node.effect, is_concise=node.failure.is_concise, needs_consumers=is_fed)


def _describe_cause(nodes: Sequence[_Node]) -> _Cause:
    needs, uses = (frozenset.intersection(*each) for each in zip(*(node.trigger for node in nodes), strict=True))
    return _Cause(sorted(nodes, key=lambda node: node.simplest_first_key), Trigger(needs, uses))


def _simplest_cause_first_key(cause: _Cause) -> tuple[object, ...]:
    """Among equal triggers, a wrong decision precedes a wrong state, and a stream precedes its consumers."""
    effect = cause.nodes[0].effect
    return len(cause.trigger.needs), not any(effect[:2]), effect.scope != "stream", cause.nodes[0].simplest_first_key


def _join_best_cause(node: _Node, trigger: Trigger, causes: Sequence[_Cause]) -> bool:
    rated = [(rating, cause) for cause in causes if not node.failure.fatal and (rating := cause.rate(node, trigger))]
    for (_, is_same, *_), cause in sorted(rated, key=lambda each: each[0], reverse=True):
        if node.try_merge_into_group(cause.nodes[0], SAME_TRIGGER):
            node.evidence = SAME_TRIGGER if is_same or node.failure.is_concise else PROBABLE
            return True
    return False


# ------------------------------------------------------------------------------------------ evidence within a test


def _attach_failures_after_wrong_state(nodes: Sequence[_Node]) -> set[int]:
    """Attach the failures that follow from an earlier one in their test, and return their positions.

    They are no evidence about other tests. The failures of a trace are all in one message, so they show one state.
    """
    attached: set[int] = set()
    for test in _group_nodes_by_key(nodes, lambda node: node.test):
        of_state = [node for node in test if node.effect.scope]
        cause = next((node for node in test if changes_later_state(node.failure)), None)
        if cause is None and of_state and test[0].failure.test is None:
            cause = next((node for node in of_state if classify_harm(node.failure)), of_state[0])
        for node in test if cause is not None else ():
            assert cause is not None
            is_later = node.position > cause.position or node.failure.lane == cause.failure.lane
            is_state = node.effect.scope or (cause.failure.test is None and node.symptom.field)
            if node is not cause and is_later and is_state and node.try_merge_into_group(cause, CONSEQUENCE):
                cause.evidence = ""
                attached.add(node.position)
    return attached


def _attach_consequences_to_causes(nodes: Sequence[_Node]) -> set[int]:
    """Attach each group that is a consequence of another group, and return the positions of the attached failures."""
    groups = {id(group[0].root): group for group in _group_nodes_by_key(nodes, lambda node: id(node.root))}
    firsts = {key: {node.test: node for node in reversed(group)} for key, group in groups.items()}
    simplest = {key: min(group, key=lambda node: node.simplest_first_key).test for key, group in groups.items()}
    in_test = {
        each[0].test: [(id(node.root), node) for node in each] for each in _group_nodes_by_key(nodes, lambda n: n.test)
    }
    rules_of = {key: {node.rule for node in tests.values()} for key, tests in firsts.items()}
    attached: set[int] = set()
    for key, group in groups.items():
        own = firsts[key]
        for other, _ in in_test[group[0].test]:
            if groups[other][0].root is group[0].root or not own.keys() <= firsts[other].keys():
                continue
            spread = 0 if simplest[other] in own else len(rules_of[other]) + ("" in rules_of[other])
            follows = all(_can_result_from(node, firsts[other][test], spread) for test, node in own.items())
            if follows and group[0].try_merge_into_group(groups[other][0], CONSEQUENCE):
                for node in group:
                    node.evidence = CONSEQUENCE
                attached |= {node.position for node in group}
                break
    return attached


def _can_result_from(node: _Node, cause: _Node, spread: int) -> bool:
    """Return whether ``node`` can result from ``cause`` in the same test.

    ``spread`` is the number of rules whose tests show ``cause``, or 0 if even the simplest of those tests also shows
    ``node``. A widespread failure is in the same test as others by chance.
    """
    if not _shows_wrong_state(node) or not _shows_wrong_state(cause):
        return False
    if node.failure.lane == cause.failure.lane:
        return spread <= 1 or (node.failure.minimal and _response_object_key(node) == _response_object_key(cause))
    if (step_index_from_location(cause.failure.lane) or 0) > (step_index_from_location(node.failure.lane) or 0):
        return False
    # A wrong response to a request that changes the state shows that the state is wrong from then on.
    shows_change = not is_read_only(failing_step(cause.failure)) and cause.symptom.request not in {"STREAM", "CONSUMER"}
    return spread <= 1 or shows_change


def _shows_wrong_state(node: _Node) -> bool:
    """Return whether a failure shows wrong state, as opposed to a field that the server does not implement."""
    field = node.symptom.field
    if field.startswith(("config.", "info.")):
        return False
    return (
        node.symptom.kind not in {Kind.MISSING, Kind.FURTHER}
        or node.symptom.request not in {"STREAM", "CONSUMER"}
        or "." in field
    )


# ------------------------------------------------------------------------------------------------------ findings


def _build_finding(group: Sequence[_Node], consequences: set[int]) -> Deviation:
    causes = [node for node in group if node.position not in consequences] or list(group)
    new = [node for node in group if node.failure.excused is None]
    telling = [node for node in new if node.position not in consequences or _shows_message_count(node)]
    shared = list_shared_settings([node.failure for node in causes])
    shown = min(
        _select_most_reliable(telling or new or causes), key=lambda node: _most_informative_first_key(node, shared)
    )
    named = min(
        _select_most_reliable(causes),
        key=lambda node: (node.simplest_first_key[:2], node.failure.vector, node.position),
    )
    tests = {node.test: node.failure.explains for node in group}
    others = (replace(node.failure, evidence=node.evidence) for node in group if node is not shown)
    return replace(
        rules.with_cited_rules(shown.failure),
        id=named.failure.id,
        severity=min((node.failure.severity for node in new or group), key=ORDER.__getitem__),
        explains=sum(tests.values()),
        seconds=min(node.failure.seconds for node in group),
        failures=[replace(shown.failure, evidence=PROBABLE if shown.evidence == PROBABLE else ""), *others],
    )


def _shows_message_count(node: _Node) -> bool:
    """Return whether a trace shows a wrong number of stored messages, from which its other differences follow."""
    return node.failure.test is None and node.symptom.field == "state.messages"


def _select_most_reliable(nodes: Sequence[_Node]) -> Iterator[_Node]:
    """Yield the failures from the most trustworthy kind of test: a crash, a written vector, a minimal trace."""

    def kind(node: _Node) -> tuple[bool, bool, bool]:
        return not node.failure.fatal, node.failure.trace is not None, not node.failure.minimal

    best = min(map(kind, nodes))
    return (node for node in nodes if kind(node) == best)


def _most_informative_first_key(node: _Node, shared: Sequence[str]) -> tuple[object, ...]:
    """Return a sort key that puts first the failure from which a reader learns the most.

    A test can meet a bug by chance. It is about the bug if its rule mentions the ``shared`` settings of all tests.
    """
    failure = node.failure
    rank = levels.deviation_sort_key(failure) if failure.trace is None else ()
    about_rule = bool(node.rule) and rules.mentions_symptom(node.rule, failure)
    return (
        failure.severity is not Severity.SECURITY,
        -rules.count_mentions(node.rule, shared),
        rank,
        not _shows_message_count(node),
        not about_rule,
        node.simplest_first_key[:2],
        ORDER[failure.severity],
        node.position,
    )
