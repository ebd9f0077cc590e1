"""The tree of stored subjects behaves like a dict that also supports lookups by pattern."""

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from refjs.core.subject.grammar import matches
from refjs.core.subject.index import SubjectTree
from tests.core.subject.subjects import literals, patterns


class SubjectTreeMachine(RuleBasedStateMachine):
    """After any changes the tree holds what a dict would, and a pattern finds exactly the subjects it matches."""

    def __init__(self) -> None:
        super().__init__()
        self.tree: SubjectTree[int] = SubjectTree()
        self.expected: dict[bytes, int] = {}

    @rule(subject=literals, value=st.integers())
    def set(self, subject: bytes, value: int) -> None:
        """Set or replace the value of a subject."""
        self.tree.set(subject, value)
        self.expected[subject] = value

    @rule(choice=st.integers(0, 50))
    def delete(self, choice: int) -> None:
        """Delete a subject."""
        if self.expected:
            subject = list(self.expected)[choice % len(self.expected)]
            self.tree.delete(subject)
            del self.expected[subject]

    @rule(subject=literals)
    def get(self, subject: bytes) -> None:
        """Look up one subject."""
        assert self.tree.get(subject) == self.expected.get(subject)
        assert (subject in self.tree) == (subject in self.expected)

    @rule(pattern=st.one_of(patterns, literals))
    def ask(self, pattern: bytes) -> None:
        """Look up the subjects that match a pattern."""
        found = list(self.tree.items_matching(pattern))
        assert sorted(found) == sorted(item for item in self.expected.items() if matches(pattern, item[0]))
        assert not self.tree.all_subjects_match(pattern) or len(found) == len(self.expected)

    @invariant()
    def tree_has_the_same_items_as_the_dict(self) -> None:
        """The tree has the subjects of the dict and no nodes beyond theirs."""
        assert len(self.tree) == len(self.expected)
        assert sorted(self.tree.items_matching(b">")) == sorted(self.expected.items())
        if not self.expected:
            assert not self.tree._root.branches
            assert not self.tree._root.leaves


TestSubjectTree = SubjectTreeMachine.TestCase


def test_subjects_under_one_prefix_are_listed_in_insertion_order() -> None:
    """Under each prefix, subjects that end there come before longer ones. Both are in order of first insertion."""
    tree: SubjectTree[int] = SubjectTree()
    for value, subject in enumerate([b"b.x.1", b"b.2", b"a.2", b"b.1", b"a.1", b"b.x.0"]):
        tree.set(subject, value)
    tree.set(b"b.2", 9)
    assert [subject for subject, _ in tree.items_matching(b">")] == [b"b.2", b"b.1", b"b.x.1", b"b.x.0", b"a.2", b"a.1"]


def test_tree_detects_a_pattern_that_covers_all_subjects() -> None:
    """This spares a KV watcher from counting every key. A subject outside the prefix or an empty token prevents it."""
    tree: SubjectTree[int] = SubjectTree()
    for subject in (b"a.b.c", b"a.b.d.e"):
        tree.set(subject, 0)
    assert [tree.all_subjects_match(each) for each in (b">", b"a.>", b"a.b.>", b"a.b.c.>", b"*.>", b"b.>")] == [
        *(True, True, True),
        *(False, False, False),
    ]
    for odd in (b"a.b", b"b.b.c", b"a.b..c"):
        tree.set(odd, 0)
        assert not tree.all_subjects_match(b"a.b.>")
        tree.delete(odd)
        assert tree.all_subjects_match(b"a.b.>")
