"""Theorems about sequences, the duplicate window, expected sequences and requested removals."""

from refjs.models.proofs.operations import Delete, Publish, Purge, Step
from refjs.models.proofs.state import MessageId
from refjs.models.proofs.theorem import Claims, theorem
from refjs.reference.subjects import matches

WRONG_LAST_SEQUENCE = 10071


@theorem("P2", "P9")
def sequences_are_never_reused(step: Step) -> Claims:
    """Sequences never decrease, no stored message changes, and an accepted publish gets the next sequence."""
    before, operation, reply, after = step
    yield before.first_seq <= after.first_seq and before.last_seq <= after.last_seq
    if step.is_accepted_publish():
        yield reply.seq == before.last_seq + 1 == after.last_seq
    for new in after.messages:
        if new not in before.messages:
            yield isinstance(operation, Publish) and new[:3] == (reply.seq, after.now, operation.subject)


@theorem("P4", "P6", "P8")
def a_refused_publish_changes_nothing(step: Step) -> Claims:
    """A refused publish or a duplicate uses no sequence, and changes no message and no consumer."""
    before, operation, _, after = step
    if isinstance(operation, Publish) and not step.is_accepted_publish():
        yield after._replace(ids=before.ids) == before


@theorem("P6")
def an_id_is_remembered_for_its_window(step: Step) -> Claims:
    """The ID of an accepted publish is remembered for the whole duplicate window, even if its message is removed."""
    before, operation, reply, after = step
    expected = list(before.ids)
    if isinstance(operation, Publish) and operation.msg_id and step.is_accepted_publish():
        expected.append(MessageId(operation.msg_id, reply.seq, after.now))
    for each in expected:
        if after.now < each.time + before.config.duplicate_window:
            yield each in after.ids
    yield all(each in expected for each in after.ids)


@theorem("P6")
def an_id_is_stored_once_per_window(step: Step) -> Claims:
    """A publish is a duplicate exactly if its ID was accepted within the window, and it gets the original sequence."""
    before, operation, reply, _ = step
    if isinstance(operation, Publish) and reply.error != WRONG_LAST_SEQUENCE:
        recent = [each for each in before.ids if before.now < each.time + before.config.duplicate_window]
        if original := next((each for each in recent if each.text == operation.msg_id), None):
            yield reply.duplicate and reply.seq == original.seq
        else:
            yield not reply.duplicate


@theorem("P7")
def a_publish_needs_its_expected_sequences(step: Step) -> Claims:
    """A publish is refused for a wrong last sequence exactly if the stream's or the subject's is not as expected."""
    before, publish, reply, _ = step
    if isinstance(publish, Publish):
        pattern = publish.expected_subject or publish.subject
        last = [0, *(each.seq for each in before.messages if matches(pattern, each.subject))][-1]
        if publish.expected_last_seq in (None, before.last_seq) and publish.expected_subject_seq in (None, last):
            yield reply.error != WRONG_LAST_SEQUENCE
        else:
            yield reply.error == WRONG_LAST_SEQUENCE


@theorem("P7")
def an_update_outdates_the_revision_that_it_expected(step: Step) -> Claims:
    """An accepted update of a key becomes its last message, so no second update can expect the same revision."""
    _, publish, reply, after = step
    if isinstance(publish, Publish) and publish.expected_subject_seq is not None and step.is_accepted_publish():
        yield publish.expected_subject_seq < reply.seq == after.list_on_subject(publish.subject)[-1].seq


@theorem("P3", "P11")
def a_delete_removes_exactly_its_message(step: Step) -> Claims:
    """A delete removes its message and no other, and fails exactly if the message is not stored."""
    before, delete, reply, _ = step
    if isinstance(delete, Delete):
        named = [each for each in before.messages if each.seq == delete.seq]
        yield step.list_removed() == named and bool(reply.error) == (not named)


@theorem("P3", "P11")
def a_purge_removes_exactly_what_it_selects(step: Step) -> Claims:
    """A purge removes the matching messages below its sequence, except for the newest that it must keep."""
    before, purge, reply, _ = step
    if isinstance(purge, Purge):
        matching = [each for each in before.messages if matches(purge.filter or ">", each.subject)]
        older = [each for at, each in enumerate(matching, 1) if len(matching) - at >= purge.keep]
        selected = [each for each in older if not purge.seq or each.seq < purge.seq]
        yield step.list_removed() == selected and reply.purged == len(selected)
