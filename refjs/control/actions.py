"""The words of a fault rule: its actions, and the kinds of frame to which it can apply.

Test servers, proxies, the plans of ``refjs sim app --exec`` and the client suite all use these words.
"""

from enum import StrEnum, unique
from typing import Final


@unique
class Action(StrEnum):
    """What happens at a frame that a rule selects."""

    DROP = "drop"
    DELAY = "delay"
    DUPLICATE = "duplicate"
    COPY_FIRST = "copy_first"
    REFUSE = "refuse"
    LOSE_REPLY = "lose_reply"
    SPLIT = "split"
    CUT = "cut"
    DISCONNECT = "disconnect"
    SILENCE = "silence"
    LAME_DUCK = "lame_duck"
    PAUSE = "pause"
    PAUSE_LEADER = "pause_leader"
    HAND_OVER = "hand_over"
    CRASH_BEFORE_WRITE = "crash_before_write"
    CRASH_AFTER_WRITE = "crash_after_write"
    RECONNECT = "reconnect"
    KILL_PROGRAM = "kill_program"


CRASHES: Final = (Action.CRASH_BEFORE_WRITE, Action.CRASH_AFTER_WRITE)
ON_LEADER: Final = (Action.PAUSE_LEADER, Action.HAND_OVER, *CRASHES)
"""The actions that need a test server."""
ON_PROGRAM: Final = (Action.RECONNECT, Action.KILL_PROGRAM)
"""The actions that need a view of the whole program, which only ``refjs sim app --exec`` has."""

EFFECTS: Final = {
    Action.DROP: "the {frame} is lost",
    Action.DELAY: "the {frame} arrives late",
    Action.DUPLICATE: "the {frame} arrives twice",
    Action.COPY_FIRST: "a copy of the {frame} has arrived first",
    Action.REFUSE: "the {frame} is refused",
    Action.LOSE_REPLY: "the server handles it, but the reply is lost",
    Action.SPLIT: "the {frame} arrives in pieces",
    Action.CUT: "the connection closes within the {frame}",
    Action.DISCONNECT: "the connection closes",
    Action.SILENCE: "the connection stays open, but carries nothing any more",
    Action.LAME_DUCK: "the server announces lame duck mode, and then closes the connection",
    Action.PAUSE: "the client's server pauses",
    Action.PAUSE_LEADER: "the leader pauses",
    Action.HAND_OVER: "the leader hands over",
    Action.CRASH_BEFORE_WRITE: "the leader is killed before it handles the {frame}",
    Action.CRASH_AFTER_WRITE: "the leader is killed before it replies",
    Action.RECONNECT: "the connection closes while it is idle",
    Action.KILL_PROGRAM: "the program is killed, and starts again",
}
"""How a timeline or a transcript describes each action."""

CLIENT_MESSAGES: Final = {
    "publish": "publish",
    "ack": "ack",
    "pull": "pull request",
    "api": "API request",
    "request": "request",
    "publish_request": "publish",
    "management": "API request",
    "consumer_create": "request for a consumer",
    "flow_reply": "flow control reply",
}
SERVER_FRAMES: Final = {
    "delivery": "delivery",
    "reply": "reply",
    "status": "status",
    "last_delivery": "delivery",
    "consumer_created": "reply",
    "flow_request": "flow control request",
    "message": "message",
    "info": "INFO",
    "incoming": "frame",
}
FRAME_KINDS: Final = CLIENT_MESSAGES | {"connect": "CONNECT", "subscribe": "SUB"} | SERVER_FRAMES
"""The values of a rule's field ``on``, each with its noun. A frame can be of several kinds."""
