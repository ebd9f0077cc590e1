"""The command ``refjs explain``."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from typing import Final

from refjs.conform.access import TargetError
from refjs.conform.flags import add_login_and_tls_flags
from refjs.core.types.time_text import parse_duration
from refjs.core.types.units import SECOND, Nanos
from refjs.explain.live.examination import UNKNOWN, Report, answer_or_list_problems, listen_and_collect_facts
from refjs.explain.live.live_facts import LiveFacts
from refjs.explain.live.monitoring import Monitoring
from refjs.explain.live.reader import Settings
from refjs.explain.live.target import connect, find_system_target, find_target
from refjs.explain.rules.answer import Question, QuestionError, check_question
from refjs.explain.rules.causes import Symptom
from refjs.explain.rules.phrases import describe_duration
from refjs.support import vocabulary
from refjs.support.help_text import add_command
from refjs.support.lazy_names import missing_extra_message
from refjs.support.terminal import escape_control_chars

_DURATION_MAX: Final = 3600 * SECOND
_DIGITS_MAX: Final = 19
_EXIT_CODES: Final = {
    0: "ok: no problem was found; the cause of a symptom may be an intended setting",
    1: "warning: for example, messages have waited 30 s for a durable consumer's client, or have reached max_deliver",
    2: "critical: for example, a stream has no quorum or is full, or a consumer only redelivers; or a flag is invalid",
    3: "unknown: the server, its streams or its consumers could not be read",
}


def add_parser(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Add the command and its flags."""
    does, about = "examine any JetStream server without changing it", "Without a question, list its problems."
    examples = ["explain -s nats://127.0.0.1:4222", "explain --stream ORDERS --consumer billing"]
    parser = add_command(subparsers, "explain", does, about=about, examples=examples, exit_codes=_EXIT_CODES)
    where = "the server (default: NATS_URL, the selected context, or 127.0.0.1:4222)"
    vocabulary.add_server_option_and_argument(parser, where)
    vocabulary.add_json_option(parser, "print the answer as JSON")
    add = parser.add_argument_group("the question").add_argument
    add("--stream", default="", help="ask about this stream")
    add("--consumer", default="", help="ask about this consumer")
    add("--seq", type=_parse_count, default=0, help="ask about the message with this stream sequence")
    add("--subject", default="", help="ask about the messages on this subject")
    add(
        "--symptom",
        choices=[each.value for each in Symptom],
        metavar="SYMPTOM",
        help=f"what you observe: {', '.join(Symptom)}",
    )
    add = parser.add_argument_group("further facts").add_argument
    add(
        "--watch",
        type=_parse_duration,
        metavar="DURATION",
        help="first listen to advisories, acks, pull requests and publishes",
    )
    add("--only-advisories", action="store_true", help="with --watch, subscribe to no subject that applications use")
    add(
        "--monitor",
        type=_parse_http_url,
        action="append",
        default=[],
        metavar="URL",
        help="a server's monitoring port (repeatable)",
    )
    add("--system", metavar="URL", help="a URL with a login for the system account, or the name of such a context")
    _add_web_page_flags(parser)
    add = parser.add_argument_group("requests").add_argument
    add("--context", metavar="NAME", help="a context of the nats command, or its JSON file")
    add("--js-domain", dest="jetstream_domain", metavar="DOMAIN", help="the JetStream domain")
    add(
        "--js-api-prefix", dest="jetstream_api_prefix", metavar="PREFIX", help="the prefix of an imported JetStream API"
    )
    add("--inbox-prefix", metavar="PREFIX", help="the prefix of reply subjects (default: _INBOX)")
    add(
        "--rate", type=_parse_count, default=Settings().rate, help="the most requests per second (default: %(default)s)"
    )
    add(
        "--timeout",
        type=_parse_duration,
        default=Settings().timeout,
        metavar="DURATION",
        help="the wait for a response (default: 5s)",
    )
    add_login_and_tls_flags(parser)
    vocabulary.keep_abbreviations(parser, "--server")


def _add_web_page_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument_group("the web page").add_argument
    add(
        "--web",
        type=_parse_port,
        nargs="?",
        const=0,
        metavar="PORT",
        help="serve a read-only page on 127.0.0.1 (default: a free port)",
    )
    add("--payloads", action="store_true", help="with --web, show the payloads of messages")


def _parse_count(word: str) -> int:
    if not word.isdecimal() or len(word) > _DIGITS_MAX or not int(word):
        raise argparse.ArgumentTypeError("must be a positive whole number")
    return int(word)


def _parse_port(word: str) -> int:
    if not word.isdecimal() or len(word) > _DIGITS_MAX or int(word) >= 1 << 16:
        raise argparse.ArgumentTypeError("must be a port number; put the server's URL before --web")
    return int(word)


def _parse_duration(word: str) -> Nanos:
    duration = parse_duration(word)
    if duration is None or not 0 < duration <= _DURATION_MAX:
        raise argparse.ArgumentTypeError("must be a duration of at most 1h, such as 30s")
    return duration


def _parse_http_url(word: str) -> str:
    if not word.startswith(("http://", "https://")):
        raise argparse.ArgumentTypeError("must be an HTTP URL, such as http://127.0.0.1:8222")
    return word


@contextmanager
def open_server_connections(args: argparse.Namespace) -> Iterator[Monitoring]:
    """Connect to the server, and to its system account if that is given."""
    with ExitStack() as stack:
        own = stack.enter_context(connect(find_target(args)))
        system = stack.enter_context(connect(find_system_target(args))) if args.system else None
        yield Monitoring(own, system, tuple(args.monitor))


def run(args: argparse.Namespace) -> int:
    """Run the command and return its exit code."""
    try:
        if args.web is not None:
            _serve_page(args)
            return 0
        report = _examine_server(args)
    except (TargetError, QuestionError) as error:
        if args.json:
            sys.stdout.write(json.dumps({"status": "unknown", "reasons": [], "unseen": [str(error)]}) + "\n")
        sys.stderr.write(f"refjs explain: {escape_control_chars(str(error))}\n")
        return UNKNOWN
    shown = json.dumps(report.to_json(), indent=2) if args.json else escape_control_chars(str(report), multiline=True)
    sys.stdout.write(shown + "\n")
    return report.exit_code


def _serve_page(args: argparse.Namespace) -> None:
    if args.watch or args.json:
        raise QuestionError("--web cannot be combined with --watch or --json.")
    question = _build_and_check_question(args)
    try:
        from refjs.explain.live import page_source, web  # noqa: PLC0415 - only the page needs the server's dependencies
    except ModuleNotFoundError as error:
        raise TargetError(missing_extra_message("--web", "server", error.name or "")) from None
    source = page_source.PageSource(lambda: open_server_connections(args), shows_payloads=args.payloads)
    with closing(source), suppress(KeyboardInterrupt):
        web.serve_page(source, args.web, question)


def _build_and_check_question(args: argparse.Namespace) -> Question:
    question = Question(args.stream, args.seq, consumer=args.consumer, subject=args.subject, symptom=args.symptom or "")
    if question != Question():
        check_question(question)
    return question


def _examine_server(args: argparse.Namespace) -> Report:
    if args.payloads:
        raise QuestionError("--payloads needs --web.")
    question = _build_and_check_question(args)

    def announce() -> None:
        sys.stderr.write(f"Listening for {describe_duration(args.watch)}. Press Ctrl-C to get the answer sooner.\n")

    with open_server_connections(args) as sources:
        if args.watch is None:
            return answer_or_list_problems(LiveFacts(sources, consumer=args.consumer), question)
        return answer_or_list_problems(
            listen_and_collect_facts(sources, question, args.watch, announce, only_advisories=args.only_advisories),
            question,
        )
