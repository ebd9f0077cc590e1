"""An index of the literal subjects in a stream, which supports exact and wildcard lookups.

Exact lookups use a dict, and wildcard lookups use a trie of subject tokens. A wildcard lookup follows literal tokens
directly and branches only at wildcards, so its cost depends on the number of matches rather than on the size of the
index. The last token of a subject is stored in its parent node's ``leaves``, so a million subjects of the form
``orders.<id>`` share one node.
"""

from collections.abc import Iterator
from typing import Final, final

from refjs.core.subject.grammar import ANY_REST, ANY_TOKEN, DOT
from refjs.core.types.internal_sizes import DEFAULT_SIZES
from refjs.core.types.steps import split_into_chunks
from refjs.core.types.units import Subject

_NODE_COST: Final = 4
"""The cost of visiting a node, relative to that of listing a subject."""


@final
class _Node:
    """A node in the subject trie.

    ``leaves`` holds the subjects that end one token below this node. ``branches`` holds the child nodes for longer
    subjects.
    """

    __slots__ = ("branches", "leaves")

    def __init__(self) -> None:
        self.branches: dict[bytes, _Node] = {}
        self.leaves: dict[bytes, Subject] = {}


@final
class SubjectTree[V]:
    """A map from literal subjects to values. Iteration follows the trie and visits children in insertion order."""

    __slots__ = ("_root", "odd", "values")

    def __init__(self) -> None:
        self.values: dict[Subject, V] = {}
        """The value of each subject. Callers must not modify this dict."""
        self.odd = 0
        """The number of stored subjects that contain an empty token.

        Under the normal matching rules, which this index does not enforce, a subject with an empty token matches no
        pattern.
        """
        self._root = _Node()

    def __len__(self) -> int:
        return len(self.values)

    def __contains__(self, subject: Subject) -> bool:
        return subject in self.values

    def get(self, subject: Subject) -> V | None:
        """Return the value for ``subject``, or None if the subject is not in the tree."""
        return self.values.get(subject)

    def set(self, subject: Subject, value: V) -> None:
        """Set the value for the literal ``subject``."""
        if subject not in self.values:
            parts = subject.split(DOT)
            self._find_or_create_node(parts[:-1]).leaves[parts[-1]] = subject
            self.odd += b"" in parts
        self.values[subject] = value

    def bulk_load(self, subjects: list[Subject], values: list[V]) -> None:
        """Fill an empty tree with distinct subjects. The result is that of calling ``set`` for each, in order.

        The trie is searched only when a subject's parent differs from that of the previous subject.
        """
        assert not self.values, "only an empty tree can be loaded"
        self.values = dict(zip(subjects, values, strict=True))
        leaves, known, is_odd = self._root.leaves, b"", False
        for subject in subjects:
            parent, dot, last = subject.rpartition(DOT)
            if parent != known or not parent:
                tokens = parent.split(DOT) if dot else []
                leaves, known, is_odd = self._find_or_create_node(tokens).leaves, parent, b"" in tokens
            leaves[last] = subject
            if is_odd or not last:
                self.odd += 1

    def _find_or_create_node(self, tokens: list[bytes]) -> _Node:
        """Return the node below ``tokens``, creating it if necessary."""
        node = self._root
        for token in tokens:
            following = node.branches.get(token)
            if following is None:
                following = _Node()
                node.branches[token] = following
            node = following
        return node

    def delete(self, subject: Subject) -> None:
        """Remove ``subject``. Raise ``KeyError`` if the subject is not in the tree."""
        del self.values[subject]
        parts = subject.split(DOT)
        self.odd -= b"" in parts
        path = [self._root]
        for token in parts[:-1]:
            path.append(path[-1].branches[token])
        del path[-1].leaves[parts[-1]]
        for depth in range(len(path) - 1, 0, -1):
            if path[depth].branches or path[depth].leaves:
                break
            del path[depth - 1].branches[parts[depth - 1]]

    def free_subject_batch(self, count: int) -> int:
        """Free about ``count`` subjects from a subject tree that is no longer in use.

        If the tree becomes empty before the work budget ``count`` is used up, return the remaining budget.
        """
        path = [self._root]
        while count > 0 and path:
            node = path[-1]
            if node.leaves:
                self.values.pop(node.leaves.popitem()[1])
                count -= 1
            elif node.branches:
                branch = next(reversed(node.branches.values()))
                if branch.leaves or branch.branches:
                    path.append(branch)
                else:
                    node.branches.popitem()
                    count -= 1
            else:
                path.pop()
        return count

    def all_subjects_match(self, pattern: Subject) -> bool:
        """Return True if every subject in the tree is known to match ``pattern``, which must end in ``>``.

        This fast check may return False even if every subject matches.
        """
        parts = pattern.split(DOT)
        if parts[-1] != ANY_REST or self.odd:
            return False
        node = self._root
        for token in parts[:-1]:
            if node.leaves or len(node.branches) != 1 or token not in node.branches:
                return False
            node = node.branches[token]
        return True

    def items_matching(self, pattern: Subject) -> Iterator[tuple[Subject, V]]:
        """Yield each subject that matches ``pattern`` with its value. The tree must not change during iteration."""
        values = self.values
        for subject in self.subjects_matching(pattern):
            yield subject, values[subject]

    def subjects_matching(self, pattern: Subject) -> Iterator[Subject]:
        """Yield each subject that matches ``pattern``. The tree must not change during iteration."""
        for chunk in self.scan(pattern, DEFAULT_SIZES.chunk):
            yield from chunk

    def scan(self, pattern: Subject, size: int) -> Iterator[list[Subject]]:
        """Yield the subjects that match ``pattern`` in lists of about ``size`` or fewer, each for one unit of work."""
        parts = pattern.split(DOT)
        last, work = len(parts) - 1, 0
        found: list[Subject] = []
        path: list[Iterator[_Node]] = [iter([self._root])]  # The nodes that are left to visit at each depth.
        while path:
            node, depth = next(path[-1], None), len(path) - 1
            if node is None:
                path.pop()
                continue
            token = parts[depth] if depth <= last else ANY_REST
            rest = token == ANY_REST and depth >= last
            if rest or (token == ANY_TOKEN and depth == last):
                for chunk in split_into_chunks(node.leaves.values(), size):
                    if len(found) >= size:
                        yield found
                        found = []
                    found += chunk
            elif depth == last and token in node.leaves:
                found.append(node.leaves[token])
            if rest or (token == ANY_TOKEN and depth < last):
                path.append(iter(node.branches.values()))
            elif depth < last and token in node.branches:
                path.append(iter([node.branches[token]]))
            work += _NODE_COST
            if work >= size:
                yield found
                found, work = [], 0
        yield found
