"""The states of a group as numbers, and what leads from one to the next: the part of an exploration that must be fast.

A *cell* is one server in one state with the messages that may still reach it.  A state of the group is a number made of
the cells' numbers and that of the history, and a step adds to it.  What a server does, the model is asked once.

This module is compiled with the core, and knows nothing of Raft.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

HISTORY_BITS: Final = 8
CELL_BITS: Final = 18
CONFLICTS: Final = 1
"""Takes the place of a change of cell where a message meets its rival; no change is so small."""
RARE: Final = 1 << 30
"""The commit index of an edge that does more than to move a cell."""


class TooManyCellsError(Exception):
    """The scope does not fit the numbers; ``str(error)`` is one sentence."""


@final
class Step:
    """What one event does to one server: its next state, the messages sent (a set's number), and what it breaks."""

    __slots__ = ("damages", "fault", "label", "sends", "target")

    def __init__(self, label: str, target: int, sends: int, fault: str, *, damages: bool = False) -> None:
        self.label = label
        self.target = target
        self.sends = sends
        self.fault = fault
        self.damages = damages


@final
class Behaviour:
    """What a table asks the model, once for each answer.

    ``hear``: what a server does upon a message; ``move``: what it may do by itself; ``extend``: the history after a
    server was seen, which may have lost its log; ``check``: what servers and a history break.  All are numbers.
    """

    __slots__ = ("check", "extend", "hear", "move")

    def __init__(
        self,
        hear: Callable[[int, int], Step],
        move: Callable[[int], list[Step]],
        extend: Callable[[int, int, bool], int],
        check: Callable[[list[int], int], str],
    ) -> None:
        self.hear = hear
        self.move = move
        self.extend = extend
        self.check = check


@final
class Edge:
    """A step as it changes the state of the group: what it adds, what it sends, how far its server has committed."""

    __slots__ = ("change", "commit", "damages", "fault", "sends", "server")

    def __init__(self, change: int, sends: int, commit: int, server: int, fault: int, *, damages: bool) -> None:
        self.change = change
        self.sends = sends
        self.commit = commit
        self.server = server
        self.fault = fault
        self.damages = damages


@final
class Cell:
    """One server in one state, and the messages that may reach it; where it leads to is found when it is asked."""

    __slots__ = ("absorbed", "answers", "edges", "inbox", "known", "number", "server")

    def __init__(self, number: int, server: int, inbox: int) -> None:
        self.number = number
        self.server = server
        self.inbox = inbox
        self.known = False
        self.edges: list[Edge] = []
        self.answers = 0  # what is sent by steps that do nothing else, where these are taken at once
        self.absorbed: dict[int, int] = {}  # by set of messages: what its arrival adds to the state of the group


@final
class GroupTable:
    """All that is known of a group: its servers' states, messages, cells, and what leads from one to another."""

    def __init__(self, positions: int, behaviour: Behaviour, *, symmetric: bool, eager: bool) -> None:
        self.behaviour = behaviour
        self.positions = positions
        self.symmetric = symmetric
        self.eager = eager
        self.faults = [""]
        self.shifts = [HISTORY_BITS + CELL_BITS * index for index in range(positions)]
        self.end = HISTORY_BITS + CELL_BITS * positions  # a fault stands behind it
        # Of servers' states, by number.
        self.position_of: list[int] = []
        self.stale: list[int] = []  # messages that this server, come what may, will never heed again
        self.commits: list[int] = []
        self.heard: list[dict[int, Step]] = []
        self.moves: list[list[Step] | None] = []
        # Of messages: a bit each in the inbox of the server that they are for.
        self.sent_by = [[0] * positions for _ in range(positions)]  # by inbox and sender
        self.conflicts: list[list[list[int]]] = [
            [] for _ in range(positions)
        ]  # by inbox and bit: one mask for each inbox
        self.properties: list[list[str]] = [[] for _ in range(positions)]  # what breaks where both are sent
        self.sets: list[list[int]] = [[0] * positions]  # sets of messages that are sent together, a mask for each inbox
        self.opposed: dict[int, list[int]] = {}  # by set: all rivals of its messages, a mask for each inbox
        self.set_numbers: dict[tuple[int, ...], int] = {(0,) * positions: 0}
        # Of histories.
        self.lengths = [0]
        self.damaged = [False]
        # Of the group.
        self.cells: list[list[Cell]] = [[] for _ in range(positions)]
        self.cell_numbers: list[dict[int, int]] = [{} for _ in range(positions)]
        self.valid: set[int] = set()  # servers and history that were judged already
        self.extended: dict[int, int] = {}

    # --- what the model tells ----------------------------------------------------------------------------------

    def add_server(self, position: int, stale: int, commit: int) -> int:
        """Add a state of the server at ``position``; return its number."""
        self.position_of.append(position)
        self.stale.append(stale)
        self.commits.append(commit)
        self.heard.append({})
        self.moves.append(None)
        return len(self.position_of) - 1

    def add_message(self, source: int, target: int, property_id: str) -> int:
        """Add a message between two places; return its number among those for ``target``.

        Where a rival of it is sent, ``property_id`` does not hold.
        """
        number = len(self.conflicts[target])
        self.properties[target].append(property_id)
        self.conflicts[target].append([0] * self.positions)
        self.sent_by[target][source] |= 1 << number
        return number

    def add_conflicts(self, one: tuple[int, int], other: tuple[int, int]) -> None:
        """Say that no correct group sends both messages, each told by the place that it is for and its number."""
        self.opposed.clear()
        self.conflicts[one[0]][one[1]][other[0]] |= 1 << other[1]
        self.conflicts[other[0]][other[1]][one[0]] |= 1 << one[1]

    def add_set(self, masks: tuple[int, ...]) -> int:
        """Return the number of a set of messages."""
        known = self.set_numbers.get(masks)
        if known is None:
            known = self.set_numbers[masks] = len(self.sets)
            self.sets.append(list(masks))
        return known

    def add_history(self, length: int, *, damaged: bool) -> int:
        """Add what was committed, ``length`` entries; return its number."""
        self.lengths.append(length)
        self.damaged.append(damaged)
        if len(self.lengths) > 1 << HISTORY_BITS:
            raise TooManyCellsError("the scope has too many histories: let less be committed")
        return len(self.lengths) - 1

    # --- the cells, by which another table can have the same numbers -----------------------------------------------

    def sizes(self) -> list[int]:
        """Return how many cells there are at each place."""
        return [len(cells) for cells in self.cells]

    def cells_after(self, sizes: list[int]) -> list[list[tuple[int, int]]]:
        """Return, for each place, the servers and inboxes of the cells that came when there were ``sizes`` of them."""
        added = [cells[size:] for cells, size in zip(self.cells, sizes, strict=True)]
        return [[(cell.server, cell.inbox) for cell in cells] for cells in added]

    # --- states of the group -----------------------------------------------------------------------------------

    def state_of(self, servers: list[int]) -> int:
        """Return the state in which ``servers`` have sent nothing yet."""
        return sum([self.cell(server, 0) << self.shifts[index] for index, server in enumerate(servers)])

    def cell(self, server: int, inbox: int) -> int:
        """Return the number of a cell among those of its place."""
        position = self.position_of[server]
        inbox &= ~self.stale[server]
        key = inbox << 20 | server
        number = self.cell_numbers[position].get(key, -1)
        if number < 0:
            number = len(self.cells[position])
            if number >= 1 << CELL_BITS:
                raise TooManyCellsError("the scope has too many states of a server and its messages: make it smaller")
            self.cell_numbers[position][key] = number
            self.cells[position].append(Cell(number, server, inbox))
        return number

    def cells_of(self, state: int) -> list[Cell]:
        """Return the cells of which ``state`` consists."""
        mask = (1 << CELL_BITS) - 1
        return [self.cells[index][state >> self.shifts[index] & mask] for index in range(self.positions)]

    def history_of(self, state: int) -> int:
        """Return the number of the history."""
        return state & ((1 << HISTORY_BITS) - 1)

    def servers_of(self, state: int) -> list[int]:
        """Return the numbers of the servers' states."""
        return [cell.server for cell in self.cells_of(state)]

    def expand(self, level: list[int], seen: set[int]) -> tuple[list[int], int, int]:
        """Add to ``seen`` where ``level`` leads to; return what is new, the number of transitions, and one bad state.

        Where no new state is bad, that is -1.
        """
        found: list[int] = []
        transitions = 0
        bad = -1
        for state in level:
            successors = self.successors(state)
            transitions += len(successors)
            for successor in successors:
                if successor not in seen:
                    seen.add(successor)
                    found.append(successor)
                    if bad < 0 and not self._is_valid(successor):
                        bad = successor
        return found, transitions, bad

    def successors(self, state: int) -> list[int]:
        """Return the states that one step leads to, without ``state`` itself."""
        found: list[int] = []
        if state >> self.end:
            return found
        length = self.lengths[self.history_of(state)]
        cells = self.cells_of(state)
        for index in range(self.positions):
            cell = cells[index]
            if self.symmetric and index and cell.server == index and self._not_begun(cells, index - 1):
                break  # nothing tells this server from the one before it: let that one begin
            if not cell.known:
                self._learn(index, cell)
            for edge in cell.edges:
                successor = state + edge.change
                if edge.sends:
                    successor = self._delivered(successor, cells, index, edge.sends)
                if edge.commit > length:
                    successor = self._rare(state, successor, edge)
                if successor != state and successor >= 0:
                    found.append(self._closed(successor) if self.eager else successor)
        return found

    def steps(self, state: int) -> list[tuple[str, int]]:
        """Return every step that ``state`` allows by its label, and the state after it."""
        found: list[tuple[str, int]] = []
        cells = self.cells_of(state)
        for index, cell in enumerate(cells):
            for step in self._steps_of(cell):
                edge = self._edge(index, cell, step)
                successor = self._delivered(state + edge.change, cells, index, edge.sends)
                successor = self._rare(state, successor, edge)
                found.append((step.label, self._closed(successor) if self.eager else successor))
        return found

    def fault_of(self, state: int) -> str:
        """Return what ``state`` breaks, or nothing."""
        if state >> self.end:
            return self.faults[state >> self.end]
        return self.behaviour.check(self.servers_of(state), self.history_of(state))

    def _is_valid(self, state: int) -> bool:
        if state >> self.end:
            return False
        key = self.history_of(state)
        for index, cell in enumerate(self.cells_of(state)):
            key |= cell.server << self.shifts[index]
        if key in self.valid:
            return True
        if self.fault_of(state):
            return False
        self.valid.add(key)
        return True

    def _not_begun(self, cells: list[Cell], position: int) -> bool:
        if cells[position].server != position:
            return False
        return not any(cell.inbox & self.sent_by[other][position] for other, cell in enumerate(cells))

    def _delivered(self, state: int, cells: list[Cell], source: int, sends: int) -> int:
        """Return ``state`` after a set of messages was put into the inboxes."""
        for index in range(self.positions):
            if index != source:
                cell = cells[index]
                change = cell.absorbed.get(sends, -1)
                if change == -1:
                    change = cell.absorbed[sends] = self._absorb(index, cell, sends)
                if change == CONFLICTS:
                    return self._faulty(state, self.fault(self._conflict(sends, index, cell.inbox)))
                state += change
        return state

    def _absorb(self, position: int, cell: Cell, sends: int) -> int:
        """Return what it adds to the state of the group that messages come to the inbox of ``cell``."""
        if self._conflict(sends, position, cell.inbox):
            return CONFLICTS
        added = self.sets[sends][position]
        return (self.cell(cell.server, cell.inbox | added) - cell.number) << self.shifts[position] if added else 0

    def _rare(self, before: int, after: int, edge: Edge) -> int:
        """Return ``after`` with the history that it has, or with the fault of its step."""
        if edge.fault:
            return self._faulty(before, edge.fault)
        if after >> self.end:
            return after
        history = self.history_of(after)
        if edge.damages and self.damaged[history]:
            return -1
        if self.commits[edge.server] <= self.lengths[history] and not edge.damages:
            return after
        key = edge.server << 10 | history << 1 | int(edge.damages)
        known = self.extended.get(key, -1)
        if known < 0:
            known = self.extended[key] = self.behaviour.extend(history, edge.server, edge.damages)
        return after - history + known

    def _closed(self, state: int) -> int:
        """Return ``state`` after everything was sent that can be without any other change."""
        before = -1
        while before != state and not state >> self.end:
            before = state
            for index in range(self.positions):
                cells = self.cells_of(state)
                cell = cells[index]
                if not cell.known:
                    self._learn(index, cell)
                if cell.answers and not state >> self.end:
                    state = self._delivered(state, cells, index, cell.answers)
        return state

    def _faulty(self, state: int, fault: int) -> int:
        return state & ((1 << self.end) - 1) | fault << self.end

    # --- what leads from a cell --------------------------------------------------------------------------------

    def _steps_of(self, cell: Cell) -> list[Step]:
        """Return what the server of ``cell`` may do: hear any message, or move by itself."""
        server = cell.server
        heard = self.heard[server]
        steps: list[Step] = []
        for number in numbers_in(cell.inbox):
            step = heard.get(number)
            if step is None:
                step = heard[number] = self.behaviour.hear(server, number)
            steps.append(step)
        moves = self.moves[server]
        if moves is None:
            moves = self.moves[server] = self.behaviour.move(server)
        return steps + moves

    def _learn(self, position: int, cell: Cell) -> None:
        """Ask for all that the server of ``cell`` may do, and keep each effect once."""
        known: set[tuple[int, int, str, bool]] = set()
        for step in self._steps_of(cell):
            key = (step.target, step.sends, step.fault, step.damages)
            idle = step.target == cell.server and not step.fault and not step.damages
            if key in known or (idle and not step.sends):
                continue
            known.add(key)
            edge = self._edge(position, cell, step)
            if not (self.eager and idle and not edge.fault and self._answers(cell, step.sends)):
                cell.edges.append(edge)
        cell.known = True

    def _answers(self, cell: Cell, sends: int) -> bool:
        """Add a set of messages to what ``cell`` sends at once; tell whether it can."""
        both = self.add_set(
            tuple([self.sets[cell.answers][index] | self.sets[sends][index] for index in range(self.positions)])
        )
        if self._contradicts(both):
            return False
        cell.answers = both
        return True

    def _edge(self, position: int, cell: Cell, step: Step) -> Edge:
        new = cell.number if step.target == cell.server else self.cell(step.target, cell.inbox)
        broken = step.fault or self._conflict(step.sends, position, cell.inbox)
        if self._contradicts(step.sends):
            broken = broken or "R6"
        fault = self.fault(broken)
        commit = RARE if fault or step.damages else self.commits[step.target]
        change = (new - cell.number) << self.shifts[position]
        return Edge(change, step.sends, commit, step.target, fault, damages=step.damages)

    def _contradicts(self, sends: int) -> bool:
        """Tell whether messages of one set are rivals."""
        if not sends:
            return False
        return any(mask & self.sets[sends][index] for index, mask in enumerate(self._opposed(sends)))

    def _opposed(self, sends: int) -> list[int]:
        known = self.opposed.get(sends)
        if known is None:
            known = [0] * self.positions
            for target, mask in enumerate(self.sets[sends]):
                for number in numbers_in(mask):
                    known = [one | other for one, other in zip(known, self.conflicts[target][number], strict=True)]
            self.opposed[sends] = known
        return known

    def _conflict(self, sends: int, position: int, inbox: int) -> str:
        """Return what breaks when a set of messages is sent beside an ``inbox``, or nothing."""
        if not sends or not self._opposed(sends)[position] & inbox:
            return ""
        return next(
            self.properties[target][number]
            for target, mask in enumerate(self.sets[sends])
            for number in numbers_in(mask)
            if self.conflicts[target][number][position] & inbox
        )

    def fault(self, property_id: str) -> int:
        """Return the number of a property that does not hold."""
        if property_id not in self.faults:
            self.faults.append(property_id)
        return self.faults.index(property_id)


def numbers_in(mask: int) -> list[int]:
    """Return the numbers of the messages in ``mask``."""
    found: list[int] = []
    while mask:
        bit = mask & -mask
        mask ^= bit
        found.append(bit.bit_length() - 1)
    return found
