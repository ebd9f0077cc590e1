"""The subscription index that the server consults for every published message.

The subscription index is a trie of pattern tokens with a result cache in front of it. A cached match costs one dict
lookup, regardless of the number of patterns. The trie is traversed level by level without recursion, so a subject with
a thousand tokens cannot overflow the stack.

The result cache has a young generation and an old generation. When the young cache generation reaches the size
``_CACHED_MAX``, it replaces the old generation. Frequently used subjects stay in the result cache, while single-use
subjects such as inboxes are evicted. Adding or removing a literal subscription invalidates only that subject's cache
entry, so short-lived inboxes do not disturb the cache. Adding or removing a wildcard subscription clears the whole
cache.
"""

from typing import Final, final

from refjs.core.subject.grammar import ANY_REST, ANY_TOKEN, DOT, has_no_empty_tokens, has_wildcards
from refjs.core.types.units import Subject

# The capacity of one cache generation. Each cached subject and each matching item counts as one.
_CACHED_MAX: Final = 1 << 14


@final
class _Node[T]:
    """A trie node for one token prefix. ``items`` holds the items of the pattern that ends at this node."""

    __slots__ = ("any_rest", "any_token", "items", "literals", "pattern")

    def __init__(self) -> None:
        self.literals: dict[bytes, _Node[T]] = {}
        self.any_token: _Node[T] | None = None
        self.any_rest: _Node[T] | None = None
        self.items: dict[T, None] = {}
        self.pattern: Subject = b""

    def find_child(self, token: bytes) -> _Node[T] | None:
        """Return the child node for the pattern token ``token``, or None if there is no such child."""
        found = self.literals.get(token)
        if found is not None:
            return found
        if token == ANY_TOKEN:
            return self.any_token
        return self.any_rest if token == ANY_REST else None

    def get_or_create_child(self, token: bytes) -> _Node[T]:
        """Return the child node for ``token``, creating the child if necessary."""
        found = self.literals.get(token)
        if found is not None:
            return found
        if token == ANY_TOKEN:
            if self.any_token is None:
                self.any_token = _Node()
            return self.any_token
        if token == ANY_REST:
            if self.any_rest is None:
                self.any_rest = _Node()
            return self.any_rest
        node: _Node[T] = _Node()
        self.literals[token] = node
        return node

    def remove_child(self, token: bytes) -> None:
        """Remove the child node for ``token``."""
        if token == ANY_TOKEN:
            self.any_token = None
        elif token == ANY_REST:
            self.any_rest = None
        else:
            del self.literals[token]

    def is_empty(self) -> bool:
        """Return whether this node has no items and no children."""
        return not self.items and not self.literals and self.any_token is None and self.any_rest is None

    def is_needed_without_child(self) -> bool:
        """Return whether this node would still be needed after one of its children is removed."""
        following = len(self.literals) + (self.any_token is not None) + (self.any_rest is not None)
        return following > 1 or len(self.items) > 0

    def has_no_single_token_child(self) -> bool:
        """Return whether this node has no literal or ``*`` child, so that later tokens cannot affect a match."""
        return not self.literals and self.any_token is None

    def child_nodes(self) -> list[_Node[T]]:
        """Return the child nodes: literal tokens in insertion order, then ``*``, then ``>``."""
        nodes = list(self.literals.values())
        if self.any_token is not None:
            nodes.append(self.any_token)
        if self.any_rest is not None:
            nodes.append(self.any_rest)
        return nodes


@final
class Interest[T]:
    """A set of (pattern, item) pairs that can be queried for the items whose pattern matches a subject.

    Patterns must be valid according to ``grammar.is_valid_pattern``, and items must be hashable. The order of results
    depends only on the sequence of insertions and removals.
    """

    __slots__ = ("_cached", "_ends", "_old", "_root", "_size", "_young")

    def __init__(self) -> None:
        self._root: _Node[T] = _Node()
        self._ends: dict[Subject, _Node[T]] = {}
        """The trie node at which each pattern ends.

        Caching a pattern's node saves repeated trie traversals, since every server in a cluster subscribes to the same
        patterns.
        """
        self._size = 0
        self._young: dict[Subject, tuple[T, ...]] = {}
        self._old: dict[Subject, tuple[T, ...]] = {}
        self._cached = 0

    def __len__(self) -> int:
        return self._size

    def insert(self, pattern: Subject, item: T) -> None:
        """Add ``item`` under ``pattern``, unless the item is already stored under that pattern."""
        node = self._ends.get(pattern)
        if node is None:
            node = self._root
            for token in pattern.split(DOT):
                node = node.get_or_create_child(token)
            node.pattern = pattern
            self._ends[pattern] = node
        before = len(node.items)
        node.items[item] = None
        self._size += len(node.items) - before
        self._invalidate_cache(pattern)

    def remove(self, pattern: Subject, item: T) -> bool:
        """Remove ``item`` from ``pattern``, and return whether the pair was present."""
        node = self._ends.get(pattern)
        if node is None or item not in node.items:
            return False
        del node.items[item]
        self._size -= 1
        if not node.items:
            del self._ends[pattern]
            if node.is_empty():
                self._prune_branch(pattern)
        self._invalidate_cache(pattern)
        return True

    def _prune_branch(self, pattern: Subject) -> None:
        """Remove the final node of ``pattern`` and all ancestors that lead only to that node."""
        parts = pattern.split(DOT)
        node = last_fork = self._root
        branch = parts[0]
        for token in parts:
            if node.is_needed_without_child():
                last_fork, branch = node, token
            found = node.find_child(token)
            assert found is not None, "every stored pattern must have a path in the trie"
            node = found
        last_fork.remove_child(branch)

    def match(self, literal: Subject) -> tuple[T, ...]:
        """Return the items whose pattern matches ``literal``. An item appears once for each matching pattern."""
        found = self._young.get(literal)
        if found is None:
            found = self._old.get(literal)
            if found is None:
                found, _ = self.find(literal)
            self._cache_result(literal, found)
        return found

    def has_interest(self, literal: Subject) -> bool:
        """Return whether any pattern matches ``literal``."""
        return len(self.match(literal)) > 0

    def overlapping_patterns(self, pattern: Subject) -> list[Subject]:
        """Return the stored patterns that overlap ``pattern`` on at least one literal subject (PRO-SUB-009)."""
        found: list[Subject] = []
        level: list[_Node[T]] = [self._root]
        for token in pattern.split(DOT):
            if token == ANY_REST:
                found.extend(_collect_descendant_patterns(level))
                return found
            following: list[_Node[T]] = []
            for node in level:
                if node.any_rest is not None:
                    found.append(node.any_rest.pattern)
                if token == ANY_TOKEN:
                    following.extend(node.literals.values())
                else:
                    child = node.literals.get(token)
                    if child is not None:
                        following.append(child)
                if node.any_token is not None:
                    following.append(node.any_token)
            level = following
        found.extend(node.pattern for node in level if node.items)
        return found

    def overlapping_items(self, pattern: Subject) -> list[T]:
        """Return the items of the patterns that overlap ``pattern``. An item appears once for each such pattern."""
        return [item for each in self.overlapping_patterns(pattern) for item in self._ends[each].items]

    def find(self, literal: Subject) -> tuple[tuple[T, ...], int]:
        """Match the subject ``literal`` without using the cache, for callers that keep their own cache.

        Return the matching items and the length of a subject prefix under which the result can be cached. Items whose
        pattern ends in ``>`` are listed before the items of other patterns. The subject prefix ends with a dot, and
        every valid literal subject with that prefix matches the same items. A prefix length of 0 means that the result
        applies only to ``literal``.
        """
        if not has_no_empty_tokens(literal):
            return (), 0
        found: list[T] = []
        decided = 0
        level: list[_Node[T]] = [self._root]
        for token in literal.split(DOT):
            following: list[_Node[T]] = []
            for node in level:
                if node.any_rest is not None:
                    found += node.any_rest.items
                if node.literals:
                    child = node.literals.get(token)
                    if child is not None:
                        following.append(child)
                if node.any_token is not None:
                    following.append(node.any_token)
            if not following:
                return tuple(found), decided if all(node.has_no_single_token_child() for node in level) else 0
            level = following
            decided += len(token) + 1
        for node in level:
            found += node.items
        return tuple(found), 0

    def is_last_token_irrelevant(self, literal: Subject) -> bool:
        """Return whether all subjects that differ from ``literal`` only in their last token match the same patterns."""
        level: list[_Node[T]] = [self._root]
        for token in literal.split(DOT)[:-1]:
            following = [node.literals[token] for node in level if token in node.literals]
            level = following + [node.any_token for node in level if node.any_token is not None]
        return not any(node.literals for node in level)

    def _cache_result(self, literal: Subject, answer: tuple[T, ...]) -> None:
        """Cache a match result in the young generation, and rotate the generations if the young one is full."""
        if self._cached >= _CACHED_MAX:
            self._old = self._young
            self._young = {}
            self._cached = 0
        self._young[literal] = answer
        self._cached += 1 + len(answer)

    def _invalidate_cache(self, pattern: Subject) -> None:
        """Invalidate the cached results that a change to ``pattern`` could affect."""
        if not self._young and not self._old:  # The cache is typically empty during server startup.
            return
        if has_wildcards(pattern):
            self._young = {}
            self._old = {}
            self._cached = 0
        else:
            self._young.pop(pattern, None)
            self._old.pop(pattern, None)


def _collect_descendant_patterns[T](level: list[_Node[T]]) -> list[Subject]:
    """Return the patterns that extend at least one token beyond a node in ``level``."""
    found: list[Subject] = []
    while level:
        following: list[_Node[T]] = []
        for node in level:
            following.extend(node.child_nodes())
        found.extend(node.pattern for node in following if node.items)
        level = following
    return found
