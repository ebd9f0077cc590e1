"""``refjs oracle``, which reads requests from stdin and writes responses to stdout, one JSON object per line."""

import argparse
import json
import sys
from typing import IO, Final, final

from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour
from refjs.oracle.asked_server import AskedServer
from refjs.oracle.question import OPS, SIZE_MAX, Json, Question, QuestionError, parse_request_line
from refjs.support import vocabulary
from refjs.support.help_text import SubParsers, format_exit_codes
from refjs.support.release_names import build_api_profile, parse_release

_OK: Final = 0
_WRONG_USAGE: Final = 2
_EXIT_CODES: Final = {
    _OK: "the input has ended; an invalid question is answered with the field error",
    _WRONG_USAGE: "the command line is invalid",
}
_QUESTIONS: Final = "\n".join(f"  {op:<9}{', '.join(members)}" for op, members in OPS.items())
_EXAMPLES: Final = f"""
Each input line is one JSON question. Each output line is the answer: what the server sent to each client, and when its
next timer fires.

  {{"op":"connect"}}
  {{"op":"request","subject":"$JS.API.STREAM.CREATE.S","json":{{"name":"S","subjects":["orders.>"]}}}}
  {{"op":"request","subject":"orders.new","text":"one","headers":{{"Nats-Msg-Id":"1"}}}}
  {{"op":"wait","time":"2m"}}

The fields of each "op" (add "server" to use several servers):
{_QUESTIONS}

examples:
  refjs oracle < questions.jsonl
  refjs oracle --release 2.12

{format_exit_codes(_EXIT_CODES)}
"""


@final
class Oracle:
    """Routes each oracle request to the simulated server that the request names.

    By default, a new simulated server emulates the nats-server version ``release``.
    """

    def __init__(self, release: ReleaseBehaviour = DEFAULT) -> None:
        self._release = release
        self._servers: dict[str, AskedServer] = {}

    def respond_to_line(self, line: bytes) -> dict[str, Json]:
        """Return the oracle's response to one line of input.

        If the input line is invalid, the response contains only an ``error`` field.
        """
        try:
            return self._answer_question(parse_request_line(line))
        except QuestionError as error:
            return {"error": str(error)}

    def _answer_question(self, question: Question) -> dict[str, Json]:
        name = question.text("server")
        if question.op == "new" or name not in self._servers:
            self._servers[name] = self._start_server(question)
        try:
            return self._servers[name].execute_request(question)
        except QuestionError:
            raise
        except Exception as error:
            del self._servers[name]  # Discard the server, because its state may now be corrupt.
            reason = f"{type(error).__name__}: {error}"
            raise QuestionError(f"This is a bug in refjs, and the server was discarded: {reason}.") from error

    def _start_server(self, question: Question) -> AskedServer:
        try:
            given = [question.text(name) for name in ("release", "as") if question.has_field(name)]
            release = build_api_profile(parse_release(given[0])) if given else self._release
        except ValueError as error:
            raise QuestionError(f"{str(error).capitalize()}.") from error
        return AskedServer(release, question.duration_field("ping_interval"))


def add_parser(subparsers: SubParsers) -> None:
    """Add ``oracle`` to the command line."""
    parser = subparsers.add_parser(
        "oracle",
        allow_abbrev=False,
        description="Show how a correct NATS server responds. The calling program controls the server's clock.",
        epilog=_EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    which = f"the server to behave like (default: {DEFAULT.release})"
    vocabulary.add_release_option(parser, which)
    vocabulary.add_json_option(parser, "has no effect, because the answers are always JSON")
    parser.set_defaults(release=DEFAULT.release)


def run(args: argparse.Namespace) -> int:
    """Respond to oracle requests until stdin is closed."""
    try:
        oracle = Oracle(build_api_profile(args.release))
    except ValueError as error:
        sys.stderr.write(f"refjs oracle: there is {error}\n")
        return _WRONG_USAGE
    if sys.stdin.isatty():
        sys.stderr.write(
            'Enter one question per line, such as {"op":"connect"}. Ctrl-D exits. See refjs oracle --help.\n'
        )
    questions, answers = sys.stdin.buffer, sys.stdout.buffer
    while line := questions.readline(SIZE_MAX):
        answer = _discard_line_if_too_long(line, questions) or oracle.respond_to_line(line)
        answers.write(json.dumps(answer, separators=(",", ":")).encode() + b"\n")
        answers.flush()
    return _OK


def _discard_line_if_too_long(line: bytes, questions: IO[bytes]) -> dict[str, Json] | None:
    """If an input line is too long, discard the rest of the line and return an error. Otherwise return None."""
    if len(line) < SIZE_MAX or line.endswith(b"\n"):
        return None
    while line and not line.endswith(b"\n"):
        line = questions.readline(SIZE_MAX)
    return {"error": f"A line must not be longer than {SIZE_MAX} bytes."}
