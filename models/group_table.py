"""A cached transition table that encodes each state of a server group as one integer.

A *cell* is the state of one server together with the messages that can still reach that server. The state of the whole
group is one integer, which packs a cell ID for each server and an ID for the list of committed entries. Because a state
is an integer, a transition is computed by adding a precomputed delta. The table calls the model only once for each
combination of server state and event.

This module is the hot path of the model checker, so mypyc compiles it together with the core. The transition table
contains no Raft logic.
"""

from collections.abc import Callable
from typing import Final, final

HISTORY_BITS: Final = 8
CELL_BITS: Final = 18
CONFLICTS: Final = 1
"""A sentinel that is returned instead of a state delta if two messages conflict. A real delta is never 1."""
RARE: Final = 1 << 30
"""A sentinel commit index that forces the slow path for a transition that violates a property or loses a log."""


class TooManyCellsError(Exception):
    """The scope is too large for the integer encoding of states. ``str(error)`` is a one-sentence explanation."""


@final
class Step:
    """The effect of one event on one server.

    ``target`` is the ID of the server's next state, and ``sends`` is the ID of the set of messages sent. ``fault``
    names the property that the step violates, if any.
    """

    __slots__ = ("damages", "fault", "label", "sends", "target")

    def __init__(self, label: str, target: int, sends: int, fault: str, *, damages: bool = False) -> None:
        self.label = label
        self.target = target
        self.sends = sends
        self.fault = fault
        self.damages = damages


@final
class Behaviour:
    """The callbacks through which the transition table queries the model. The table caches their results.

    The callbacks identify server states, messages and commit histories by integer IDs.

    - ``hear`` returns the step that a server takes when it receives a message.
    - ``move`` returns the steps that a server can take without receiving a message.
    - ``extend`` adds a server's new commits, and any loss of its log, to a commit history.
    - ``check`` returns the ID of any property that the given server states and commit history violate.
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
    """A transition, stored as a delta to the encoded state, the messages sent and the new commit index."""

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
    """The state of one server and the messages that can reach it. Its transitions are computed on first use."""

    __slots__ = ("absorbed", "answers", "edges", "inbox", "known", "number", "server")

    def __init__(self, number: int, server: int, inbox: int) -> None:
        self.number = number
        self.server = server
        self.inbox = inbox
        self.known = False
        self.edges: list[Edge] = []
        self.answers = 0  # In eager mode, the messages that the server can send without changing state.
        self.absorbed: dict[int, int] = {}  # The change in the encoded state, by arriving message set.


@final
class GroupTable:
    """The server states, messages, cells and transitions that have been discovered for one group."""

    def __init__(self, positions: int, behaviour: Behaviour, *, symmetric: bool, eager: bool) -> None:
        self.behaviour = behaviour
        self.positions = positions
        self.symmetric = symmetric
        self.eager = eager
        self.faults = [""]
        self.shifts = [HISTORY_BITS + CELL_BITS * index for index in range(positions)]
        self.end = HISTORY_BITS + CELL_BITS * positions  # Higher bits hold the ID of a violated property.
        # The following lists are indexed by the ID of a server state.
        self.position_of: list[int] = []
        self.stale: list[int] = []  # A bitmask of the messages that the server will always ignore.
        self.commits: list[int] = []
        self.heard: list[dict[int, Step]] = []
        self.moves: list[list[Step] | None] = []
        # Each message is represented by one bit in the inbox of its recipient.
        self.sent_by = [[0] * positions for _ in range(positions)]  # Indexed by recipient and then by sender.
        self.conflicts: list[list[list[int]]] = [
            [] for _ in range(positions)
        ]  # For each recipient and message, the bitmasks of the messages that conflict with that message.
        self.properties: list[list[str]] = [[] for _ in range(positions)]  # The property violated by each conflict.
        self.sets: list[list[int]] = [[0] * positions]  # Each set of sent messages, as one bitmask per inbox.
        self.opposed: dict[int, list[int]] = {}  # For each message set, bitmasks of the messages that conflict with it.
        self.set_numbers: dict[tuple[int, ...], int] = {(0,) * positions: 0}
        # The following lists are indexed by the ID of a commit history.
        self.lengths = [0]
        self.damaged = [False]
        # The following fields describe the states of the whole group.
        self.cells: list[list[Cell]] = [[] for _ in range(positions)]
        self.cell_numbers: list[dict[int, int]] = [{} for _ in range(positions)]
        self.valid: set[int] = set()  # Combinations of server states and history that passed the checks.
        self.extended: dict[int, int] = {}

    # --- methods called by the model ---------------------------------------------------------------------------

    def add_server(self, position: int, stale: int, commit: int) -> int:
        """Register a state of the server at ``position``, and return the ID of the new state."""
        self.position_of.append(position)
        self.stale.append(stale)
        self.commits.append(commit)
        self.heard.append({})
        self.moves.append(None)
        return len(self.position_of) - 1

    def register_inbox_message(self, source: int, target: int, property_id: str) -> int:
        """Register a message from ``source`` to ``target``, and return its index in the inbox of ``target``.

        ``property_id`` names the property that is violated if this message and a conflicting message are both sent.
        """
        number = len(self.conflicts[target])
        self.properties[target].append(property_id)
        self.conflicts[target].append([0] * self.positions)
        self.sent_by[target][source] |= 1 << number
        return number

    def mark_messages_conflicting(self, one: tuple[int, int], other: tuple[int, int]) -> None:
        """Record two messages as conflicting, which means that a correct Raft group never sends both.

        Each message is identified by a (recipient, index) pair.
        """
        self.opposed.clear()
        self.conflicts[one[0]][one[1]][other[0]] |= 1 << other[1]
        self.conflicts[other[0]][other[1]][one[0]] |= 1 << one[1]

    def intern_message_set(self, masks: tuple[int, ...]) -> int:
        """Return the ID of a set of messages, and register the set if it is new."""
        known = self.set_numbers.get(masks)
        if known is None:
            known = self.set_numbers[masks] = len(self.sets)
            self.sets.append(list(masks))
        return known

    def register_commit_history(self, length: int, *, damaged: bool) -> int:
        """Register a history of ``length`` committed entries, and return the ID of the history."""
        self.lengths.append(length)
        self.damaged.append(damaged)
        if len(self.lengths) > 1 << HISTORY_BITS:
            raise TooManyCellsError("the scope has too many commit histories; allow fewer log entries")
        return len(self.lengths) - 1

    # --- exporting cells, so that another table can assign the same IDs ----------------------------------------

    def count_cells_per_server(self) -> list[int]:
        """Return the number of cells for each server."""
        return [len(cells) for cells in self.cells]

    def cells_added_since(self, sizes: list[int]) -> list[list[tuple[int, int]]]:
        """Return each server's cells that were added since ``sizes`` was recorded, as (state ID, inbox) pairs."""
        added = [cells[size:] for cells, size in zip(self.cells, sizes, strict=True)]
        return [[(cell.server, cell.inbox) for cell in cells] for cells in added]

    # --- group states ------------------------------------------------------------------------------------------

    def state_from_servers(self, servers: list[int]) -> int:
        """Return the group state that consists of the given server states and empty inboxes."""
        return sum([self.intern_cell(server, 0) << self.shifts[index] for index, server in enumerate(servers)])

    def intern_cell(self, server: int, inbox: int) -> int:
        """Return the ID of the given pair of server state and inbox. Each server has its own sequence of IDs."""
        position = self.position_of[server]
        inbox &= ~self.stale[server]
        key = inbox << 20 | server
        number = self.cell_numbers[position].get(key, -1)
        if number < 0:
            number = len(self.cells[position])
            if number >= 1 << CELL_BITS:
                raise TooManyCellsError("the scope has too many server and inbox states; use a smaller scope")
            self.cell_numbers[position][key] = number
            self.cells[position].append(Cell(number, server, inbox))
        return number

    def decode_state_to_cells(self, state: int) -> list[Cell]:
        """Decode ``state`` into one ``Cell`` (a server state and an inbox) for each server."""
        mask = (1 << CELL_BITS) - 1
        return [self.cells[index][state >> self.shifts[index] & mask] for index in range(self.positions)]

    def history_id_of(self, state: int) -> int:
        """Return the ID of the commit history in ``state``."""
        return state & ((1 << HISTORY_BITS) - 1)

    def server_state_ids(self, state: int) -> list[int]:
        """Return the ID of each server's state in ``state``."""
        return [cell.server for cell in self.decode_state_to_cells(state)]

    def add_successors(self, layer: list[int], seen: set[int]) -> tuple[list[int], int, int]:
        """Add the successors of all states in ``layer`` to ``seen``.

        Return the new states, the number of transitions, and the first new state that violates a property. If no new
        state violates a property, -1 is returned in place of the violating state.
        """
        found: list[int] = []
        transitions = 0
        bad = -1
        for state in layer:
            successors = self.successor_states(state)
            transitions += len(successors)
            for successor in successors:
                if successor not in seen:
                    seen.add(successor)
                    found.append(successor)
                    if bad < 0 and not self._satisfies_properties(successor):
                        bad = successor
        return found, transitions, bad

    def successor_states(self, state: int) -> list[int]:
        """Return the states that are one step from ``state``, excluding ``state`` itself."""
        found: list[int] = []
        if state >> self.end:
            return found
        length = self.lengths[self.history_id_of(state)]
        cells = self.decode_state_to_cells(state)
        for index in range(self.positions):
            cell = cells[index]
            if self.symmetric and index and cell.server == index and self._is_server_unstarted(cells, index - 1):
                break  # Servers in their initial state are symmetric, so only the first one needs to take a step.
            if not cell.known:
                self._compute_outgoing_edges(index, cell)
            for edge in cell.edges:
                successor = state + edge.change
                if edge.sends:
                    successor = self._add_to_inboxes(successor, cells, index, edge.sends)
                if edge.commit > length:
                    successor = self._update_commit_history(state, successor, edge)
                if successor != state and successor >= 0:
                    found.append(self._send_until_fixpoint(successor) if self.eager else successor)
        return found

    def steps(self, state: int) -> list[tuple[str, int]]:
        """Return the label and the resulting state of every step that is possible in ``state``."""
        found: list[tuple[str, int]] = []
        cells = self.decode_state_to_cells(state)
        for index, cell in enumerate(cells):
            for step in self._possible_server_steps(cell):
                edge = self._build_edge(index, cell, step)
                successor = self._add_to_inboxes(state + edge.change, cells, index, edge.sends)
                successor = self._update_commit_history(state, successor, edge)
                found.append((step.label, self._send_until_fixpoint(successor) if self.eager else successor))
        return found

    def violated_property(self, state: int) -> str:
        """Return the ID of the property that ``state`` violates, or an empty string."""
        if state >> self.end:
            return self.faults[state >> self.end]
        return self.behaviour.check(self.server_state_ids(state), self.history_id_of(state))

    def _satisfies_properties(self, state: int) -> bool:
        if state >> self.end:
            return False
        key = self.history_id_of(state)
        for index, cell in enumerate(self.decode_state_to_cells(state)):
            key |= cell.server << self.shifts[index]
        if key in self.valid:
            return True
        if self.violated_property(state):
            return False
        self.valid.add(key)
        return True

    def _is_server_unstarted(self, cells: list[Cell], position: int) -> bool:
        if cells[position].server != position:
            return False
        return not any(cell.inbox & self.sent_by[other][position] for other, cell in enumerate(cells))

    def _add_to_inboxes(self, state: int, cells: list[Cell], source: int, sends: int) -> int:
        """Return ``state`` with a set of messages added to the inboxes."""
        for index in range(self.positions):
            if index != source:
                cell = cells[index]
                change = cell.absorbed.get(sends, -1)
                if change == -1:
                    change = cell.absorbed[sends] = self._compute_inbox_state_delta(index, cell, sends)
                if change == CONFLICTS:
                    return self._mark_state_as_violating(
                        state, self.get_or_add_violation_code(self._find_inbox_conflict(sends, index, cell.inbox))
                    )
                state += change
        return state

    def _compute_inbox_state_delta(self, position: int, cell: Cell, sends: int) -> int:
        """Return the delta to the group state when the messages in ``sends`` enter the inbox of ``cell``."""
        if self._find_inbox_conflict(sends, position, cell.inbox):
            return CONFLICTS
        added = self.sets[sends][position]
        return (
            (self.intern_cell(cell.server, cell.inbox | added) - cell.number) << self.shifts[position] if added else 0
        )

    def _update_commit_history(self, before: int, after: int, edge: Edge) -> int:
        """Return the state ``after`` with its commit history updated, or an error state if a property is violated."""
        if edge.fault:
            return self._mark_state_as_violating(before, edge.fault)
        if after >> self.end:
            return after
        history = self.history_id_of(after)
        if edge.damages and self.damaged[history]:
            return -1
        if self.commits[edge.server] <= self.lengths[history] and not edge.damages:
            return after
        key = edge.server << 10 | history << 1 | int(edge.damages)
        known = self.extended.get(key, -1)
        if known < 0:
            known = self.extended[key] = self.behaviour.extend(history, edge.server, edge.damages)
        return after - history + known

    def _send_until_fixpoint(self, state: int) -> int:
        """Return ``state`` after each server has sent every message that it can send without changing state."""
        before = -1
        while before != state and not state >> self.end:
            before = state
            for index in range(self.positions):
                cells = self.decode_state_to_cells(state)
                cell = cells[index]
                if not cell.known:
                    self._compute_outgoing_edges(index, cell)
                if cell.answers and not state >> self.end:
                    state = self._add_to_inboxes(state, cells, index, cell.answers)
        return state

    def _mark_state_as_violating(self, state: int, fault: int) -> int:
        return state & ((1 << self.end) - 1) | fault << self.end

    # --- transitions out of a cell -----------------------------------------------------------------------------

    def _possible_server_steps(self, cell: Cell) -> list[Step]:
        """Return the steps in which the server of ``cell`` receives a message or acts on its own."""
        server = cell.server
        heard = self.heard[server]
        steps: list[Step] = []
        for number in indexes_of_set_bits(cell.inbox):
            step = heard.get(number)
            if step is None:
                step = heard[number] = self.behaviour.hear(server, number)
            steps.append(step)
        moves = self.moves[server]
        if moves is None:
            moves = self.moves[server] = self.behaviour.move(server)
        return steps + moves

    def _compute_outgoing_edges(self, position: int, cell: Cell) -> None:
        """Compute the outgoing edges of ``cell``, and merge steps that have the same effect."""
        known: set[tuple[int, int, str, bool]] = set()
        for step in self._possible_server_steps(cell):
            key = (step.target, step.sends, step.fault, step.damages)
            idle = step.target == cell.server and not step.fault and not step.damages
            if key in known or (idle and not step.sends):
                continue
            known.add(key)
            edge = self._build_edge(position, cell, step)
            if not (self.eager and idle and not edge.fault and self._add_immediate_sends(cell, step.sends)):
                cell.edges.append(edge)
        cell.known = True

    def _add_immediate_sends(self, cell: Cell, sends: int) -> bool:
        """Add ``sends`` to the messages that ``cell`` sends immediately. Return False if any two messages conflict."""
        both = self.intern_message_set(
            tuple([self.sets[cell.answers][index] | self.sets[sends][index] for index in range(self.positions)])
        )
        if self._has_conflicting_messages(both):
            return False
        cell.answers = both
        return True

    def _build_edge(self, position: int, cell: Cell, step: Step) -> Edge:
        new = cell.number if step.target == cell.server else self.intern_cell(step.target, cell.inbox)
        broken = step.fault or self._find_inbox_conflict(step.sends, position, cell.inbox)
        if self._has_conflicting_messages(step.sends):
            broken = broken or "R6"
        fault = self.get_or_add_violation_code(broken)
        commit = RARE if fault or step.damages else self.commits[step.target]
        change = (new - cell.number) << self.shifts[position]
        return Edge(change, step.sends, commit, step.target, fault, damages=step.damages)

    def _has_conflicting_messages(self, sends: int) -> bool:
        """Return whether any two messages in the set ``sends`` conflict."""
        if not sends:
            return False
        return any(mask & self.sets[sends][index] for index, mask in enumerate(self._conflicting_message_masks(sends)))

    def _conflicting_message_masks(self, sends: int) -> list[int]:
        known = self.opposed.get(sends)
        if known is None:
            known = [0] * self.positions
            for target, mask in enumerate(self.sets[sends]):
                for number in indexes_of_set_bits(mask):
                    known = [one | other for one, other in zip(known, self.conflicts[target][number], strict=True)]
            self.opposed[sends] = known
        return known

    def _find_inbox_conflict(self, sends: int, position: int, inbox: int) -> str:
        """Return the property that is violated if ``sends`` conflicts with ``inbox``, or an empty string."""
        if not sends or not self._conflicting_message_masks(sends)[position] & inbox:
            return ""
        return next(
            self.properties[target][number]
            for target, mask in enumerate(self.sets[sends])
            for number in indexes_of_set_bits(mask)
            if self.conflicts[target][number][position] & inbox
        )

    def get_or_add_violation_code(self, property_id: str) -> int:
        """Return the integer code for a violation of ``property_id``."""
        if property_id not in self.faults:
            self.faults.append(property_id)
        return self.faults.index(property_id)


def indexes_of_set_bits(mask: int) -> list[int]:
    """Return the indexes of the messages whose bits are set in ``mask``."""
    found: list[int] = []
    while mask:
        bit = mask & -mask
        mask ^= bit
        found.append(bit.bit_length() - 1)
    return found
