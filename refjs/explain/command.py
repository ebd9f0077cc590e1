"""The command ``refjs explain``."""

from __future__ import annotations

import argparse
import json
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from itertools import pairwise
from typing import Final

from refjs.conform.connections.access import TargetError
from refjs.conform.flags import add_login_and_tls_flags
from refjs.core.types.units import SECOND, Nanos
from refjs.explain.live import check_formats
from refjs.explain.live.examination import (
    UNKNOWN,
    Report,
    UsageError,
    answer_or_list_problems,
    listen_and_collect_facts,
)
from refjs.explain.live.live_facts import LiveFacts, Observer
from refjs.explain.live.memory import Memory
from refjs.explain.live.monitoring import Monitoring
from refjs.explain.live.reader import Settings
from refjs.explain.live.target import Target, connect, connect_to_first, find_system_target, find_targets
from refjs.explain_rules.answer import Question, QuestionError, check_question
from refjs.explain_rules.causes import Symptom
from refjs.explain_rules.phrases import describe_duration
from refjs.explain_rules.record import Decision
from refjs.support import vocabulary
from refjs.support.durations import parse_duration_with_days
from refjs.support.help_text import add_command
from refjs.support.lazy_names import missing_extra_message
from refjs.support.terminal import Progress, escape_control_chars

_DURATION_MAX: Final = 3600 * SECOND
_DIGITS_MAX: Final = 19
_CHECK_FORMATS: Final = ("nagios", "prometheus")
_CHECK_TIME_LIMIT: Final = 10 * SECOND
"""The time after which Nagios and Prometheus usually give up on a check."""
_RESERVE: Final = 3 * SECOND // 2
"""The part of the time limit that is kept for starting the program and for writing the answer."""
_EXIT_CODES: Final = {
    0: "ok: no problem was found; the cause of a symptom may be an intended setting",
    1: "warning: for example, messages have waited 30 s for a durable consumer's client, or have reached max_deliver",
    2: "critical: for example, a stream has no quorum or is full, or a consumer only redelivers; or a flag is invalid",
    3: "unknown: the server, its streams or its consumers could not be read, or no rule explains the symptom",
}


def add_parser(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Add the command and its flags."""
    does, about = "examine any JetStream server without changing it", "Without a question, list its problems."
    examples = ["explain -s nats://127.0.0.1:4222", "explain --stream ORDERS --consumer billing"]
    parser = add_command(subparsers, "explain", does, about=about, examples=examples, exit_codes=_EXIT_CODES)
    where = "the server (default: NATS_URL, the selected context, or 127.0.0.1:4222)"
    vocabulary.add_server_option_and_argument(parser, where)
    vocabulary.add_json_option(parser, "print the answer as JSON")
    about = (
        "the output; nagios and prometheus follow those systems' conventions, also for the exit code (default: text)"
    )
    parser.add_argument("--format", choices=("text", "json", "nagios", "prometheus"), help=about)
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
    _add_request_flags(parser)
    add_login_and_tls_flags(parser)
    about = "A secret can also be given as env://NAME, file://PATH, op://ITEM, nsc://USER or data:;base64,TEXT."
    add = parser.add_argument_group("further settings of the nats command", about).add_argument
    add("--jwt", dest="user_jwt", metavar="JWT", help="log in with this user JWT")
    add("--jwt-seed", dest="user_seed", metavar="NKEY", help="the nkey seed for --jwt (--seed in the nats command)")
    add("--socks-proxy", metavar="PROXY", help="connect through this SOCKS5 proxy")
    add("--no-context", action="store_true", help="ignore the selected context")


def _add_request_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument_group("requests").add_argument
    add("--context", metavar="NAME", help="a context of the nats command, or its JSON file")
    add("--js-domain", dest="jetstream_domain", metavar="DOMAIN", help="the JetStream domain")
    add(
        "--js-api-prefix", dest="jetstream_api_prefix", metavar="PREFIX", help="the prefix of an imported JetStream API"
    )
    add("--js-event-prefix", dest="jetstream_event_prefix", metavar="PREFIX", help="the prefix of imported advisories")
    add("--inbox-prefix", metavar="PREFIX", help="the prefix of reply subjects (default: _INBOX)")
    add(
        "--rate", type=_parse_count, default=Settings().rate, help="the most requests per second (default: %(default)s)"
    )
    add(
        "--timeout",
        type=_parse_duration,
        metavar="DURATION",
        help="the wait for a response (default: NATS_TIMEOUT, or 5s)",
    )
    add(
        "--time-limit",
        type=_parse_duration,
        metavar="DURATION",
        help="stop after this long, not counting --watch (default: 10s for nagios and prometheus, otherwise no limit)",
    )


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
    duration = parse_duration_with_days(word)
    if duration is None or not 0 < duration <= _DURATION_MAX:
        raise argparse.ArgumentTypeError("must be a duration of at most 1h, such as 30s")
    return duration


def _parse_http_url(word: str) -> str:
    if not word.startswith(("http://", "https://")):
        raise argparse.ArgumentTypeError("must be an HTTP URL, such as http://127.0.0.1:8222")
    return word


@contextmanager
def open_server_connections(
    args: argparse.Namespace,
    memory: Memory | None = None,
    deadline: Nanos | None = None,
    labels: dict[str, str] | None = None,
) -> Iterator[Monitoring]:
    """Connect to the server, and to its system account if that is given.

    The servers that ``memory`` knows are tried too. ``labels`` receives those of the target, even if connecting fails.
    """

    def prepare(target: Target) -> Target:
        return target._replace(settings=target.settings._replace(deadline=deadline))

    def list_targets() -> Iterator[Target]:
        for each in find_targets(args, memory.list_announced() if memory else ()):
            if labels is not None and not labels:
                labels.update(each.labels)
            yield prepare(each)

    with ExitStack() as stack:
        target, own = stack.enter_context(connect_to_first(list_targets()))
        system = None
        if args.system:
            announced = memory.list_announced("system") if memory else ()
            system = stack.enter_context(connect(prepare(find_system_target(args, target, announced))))
        if memory is not None:
            memory.follow_connections(own, system)
        yield Monitoring(own, system, tuple(args.monitor), target.route, target.command_start, target.label, memory)


def run(args: argparse.Namespace) -> int:
    """Run the command and return its exit code."""
    form, began = args.format or ("json" if args.json else "text"), time.monotonic()
    outcome: Report | TargetError | QuestionError
    labels: dict[str, str] = {}
    try:
        if args.json and form != "json":
            raise UsageError("Pass either --json or --format.")
        if args.web is not None:
            _serve_page(args)
            return 0
        outcome = _examine_within_limit(args, form, labels)
    except (TargetError, QuestionError) as error:
        outcome = error
        sys.stderr.write(f"refjs explain: {escape_control_chars(str(error))}\n")
    if form in _CHECK_FORMATS:
        seconds = time.monotonic() - began
        if form == "nagios":
            text, exit_code = check_formats.format_for_nagios(outcome, seconds)
        else:
            text, exit_code = check_formats.format_for_prometheus(outcome, seconds, labels)
        sys.stdout.write(text)
        return exit_code
    if not isinstance(outcome, Report):
        if form == "json":
            sys.stdout.write(json.dumps({"status": "unknown", "reasons": [], "unseen": [str(outcome)]}) + "\n")
        return UNKNOWN
    text = (
        json.dumps(outcome.to_json(), indent=2)
        if form == "json"
        else escape_control_chars(str(outcome), multiline=True)
    )
    sys.stdout.write(text + "\n")
    return outcome.exit_code


def report_wrong_usage(words: list[str], problem: str) -> int | None:
    """Report an invalid command line as a Nagios plugin does if that format is wanted, and return its exit code."""
    if "--format=nagios" not in words and ("--format", "nagios") not in pairwise(words):
        return None
    text, exit_code = check_formats.format_for_nagios(QuestionError(problem), 0)
    sys.stdout.write(text)
    return exit_code


def _serve_page(args: argparse.Namespace) -> None:
    if args.watch or args.json or args.format or args.time_limit:
        raise UsageError("--web cannot be combined with --watch, --json, --format or --time-limit.")
    question = _build_and_check_question(args)
    try:
        from refjs.explain.live import page_source, web  # noqa: PLC0415 - only the page needs the server's dependencies
    except ModuleNotFoundError as error:
        raise TargetError(missing_extra_message("--web", "explain", error.name or "")) from None
    source = page_source.PageSource(partial(open_server_connections, args, Memory()), shows_payloads=args.payloads)
    with closing(source), suppress(KeyboardInterrupt):
        web.serve_page(source, args.web, question)


def _build_and_check_question(args: argparse.Namespace) -> Question:
    question = Question(args.stream, args.seq, consumer=args.consumer, subject=args.subject, symptom=args.symptom or "")
    if question != Question():
        try:
            check_question(question)
        except QuestionError as error:
            raise UsageError(str(error)) from None
    return question


def _examine_within_limit(args: argparse.Namespace, form: str, labels: dict[str, str]) -> Report:
    """Examine the server. At the deadline, the examination stops waiting and reports what it has found."""
    if args.payloads:
        raise UsageError("--payloads needs --web.")
    question = _build_and_check_question(args)
    examine = partial(_examine_server, args, question, labels, is_interactive=form not in _CHECK_FORMATS)
    if not (limit := args.time_limit or (_CHECK_TIME_LIMIT if form in _CHECK_FORMATS else 0)):
        return examine(None)
    reserve, end = min(_RESERVE, limit // 4), time.monotonic_ns() + limit + (args.watch or 0)
    if args.watch and form not in _CHECK_FORMATS:  # Ctrl-C ends --watch, and only the main thread receives it.
        return examine(end - reserve)
    return _run_until(end - reserve // 2, partial(examine, end - reserve), limit)


def _run_until(end: Nanos, examine: Callable[[], Report], limit: Nanos) -> Report:
    """Give up on an examination that hangs where no deadline reaches, such as a name lookup or a secret store."""
    result = Future[Report]()

    def work() -> None:
        try:
            result.set_result(examine())
        except Exception as error:  # noqa: BLE001 - it is raised in the main thread
            result.set_exception(error)

    (thread := threading.Thread(target=work, daemon=True)).start()
    thread.join((end - time.monotonic_ns()) / SECOND)
    if not result.done():
        raise TargetError(f"The examination did not end within {describe_duration(limit)}. Raise --time-limit.")
    return result.result()


def _examine_server(
    args: argparse.Namespace,
    question: Question,
    labels: dict[str, str],
    deadline: Nanos | None,
    *,
    is_interactive: bool,
) -> Report:
    def announce() -> None:
        sys.stderr.write(f"Listening for {describe_duration(args.watch)}. Press Ctrl-C to get the answer sooner.\n")

    memory = Memory() if args.watch else None
    with ExitStack() as connections, ExitStack() as stack:

        def open_again() -> Monitoring:
            connections.close()
            return connections.enter_context(open_server_connections(args, memory, deadline, labels))

        sources = open_again()
        if args.watch is None:
            facts = LiveFacts(sources, consumer=args.consumer)
        else:
            facts = listen_and_collect_facts(
                sources, question, args.watch, announce, only_advisories=args.only_advisories, reconnect=open_again
            )
        if is_interactive:
            facts.observer = _show_progress(stack.enter_context(Progress("Examining", unit="streams")))
        return answer_or_list_problems(facts, question)


def _show_progress(progress: Progress) -> Observer:
    def name_silent_servers(finding: Decision) -> None:
        with progress.paused():  # The rest is slow, because each request for a lost consumer must time out.
            sys.stderr.write(f"{escape_control_chars(finding.text)} Looking for the effects.\n")

    return Observer(lambda done, total: progress.update(completed=done, total=total), name_silent_servers)
