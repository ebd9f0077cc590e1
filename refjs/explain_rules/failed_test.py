"""Selects the findings that most likely explain why a test failed."""

from typing import Final

from refjs.explain_rules.answer import Question, answer_question
from refjs.explain_rules.problems import find_problems, list_subjects_without_receiver
from refjs.explain_rules.record import Decision
from refjs.explain_rules.recorded_facts import RecordedFacts
from refjs.explain_rules.recorder import Recorder

_UNREMARKABLE: Final = frozenset(
    {"retained", "caught_up", "delivering", "shared", "removed_by_consumed", "removed_by_rollup", "never_stored"}
)
_PROBLEMS_MAX: Final = 12


def suspicious(recorder: Recorder) -> list[Decision]:
    """Return the warnings and conditions that most likely explain why a test failed, most relevant first."""
    facts, record = RecordedFacts(recorder), recorder.record
    found = recorder.warnings()[-_PROBLEMS_MAX // 2 :]
    found += record.select_decisions(lambda each: each.cause == "deleted_for_inactivity")[-2:]
    questions = [
        Question(subject=subject, account=account) for account, subject in list_subjects_without_receiver(facts)
    ]
    for view in [view for name in facts.jetstream_accounts() for view in facts.list_streams(name)][:_PROBLEMS_MAX]:
        name, account = view.config.name, view.account
        consumers = list(view.consumers)[:_PROBLEMS_MAX] if view.is_readable else []
        questions += [Question(stream=name, consumer=each, account=account) for each in ("", *consumers)]
    for question in questions[: 4 * _PROBLEMS_MAX]:
        found += [each for each in answer_question(facts, question).reasons if each.cause not in _UNREMARKABLE][:2]
    return list({each.text: each for each in found + find_problems(facts)}.values())[:_PROBLEMS_MAX]
