"""The results of single tests, as ``refjs sim app --exec`` reads them from Go's events and from JUnit XML."""

import json
import os
import subprocess
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from refjs.sim_app.exec.results import Outcome, decode_output_line, find_cause, read_outcomes
from refjs.sim_app.observation.output import generalise_cause

JUNIT = """<testsuites><testsuite>
<testcase classname="shop" name="passes"/>
<testcase classname="shop" name="skips"><skipped/></testcase>
<testcase classname="shop" name="fails"><failure message="assert 1 == 2&#10;more">a traceback</failure></testcase>
<testcase classname="shop" name="breaks"><error type="IOError"/></testcase>
</testsuite></testsuites>"""
PANIC = "thread 'compares' (30958) panicked at src/lib.rs:3:25"


def read_go_tests(folder: Path, *tests: tuple[str, str, list[str]]) -> dict[str, Outcome]:
    """Each test is its name, its last action, and its output."""
    events = []
    for name, end, lines in tests:
        events += [{"Action": "run" if name else "start", "Test": name}]
        events += [{"Action": "output", "Test": name, "Output": f"    {each}\n"} for each in lines]
        events += [{"Action": end, "Test": name}] if end else []
    (folder / "output").write_text("".join(json.dumps({"Package": "p"} | each) + "\n" for each in events))
    return read_outcomes(folder / "output", folder / "absent")


def list_causes(outcomes: dict[str, Outcome]) -> dict[str, str]:
    return {name: find_cause(each, None) for name, each in outcomes.items() if each.has_failed}


def test_failed_subtest_is_named_instead_of_its_parent_and_package(tmp_path: Path) -> None:
    """A skipped test is not counted."""
    failing = ("TestA/b", "fail", ["=== RUN TestA/b", "a_test.go:9: timeout", "--- FAIL: TestA/b (0.1s)"])
    others = ("TestA", "fail", []), ("TestB", "pass", []), ("TestC", "skip", []), ("", "fail", ["FAIL"])
    outcomes = read_go_tests(tmp_path, failing, *others)
    assert (sorted(outcomes), list_causes(outcomes)) == (
        ["p TestA/b", "p TestB"],
        {"p TestA/b": "a_test.go:9: timeout"},
    )


def test_log_line_that_the_control_printed_too_is_not_the_cause(tmp_path: Path) -> None:
    """Go prints ``t.Logf`` and ``t.Errorf`` alike, and the numbers in a log line differ between runs."""
    lines = ["a_test.go:3: took 9ms", "a_test.go:7: got 4 messages", "a_test.go:8: deleting S1"]
    control = Outcome(has_failed=False, lines=["a_test.go:3: took 2ms", "a_test.go:8: deleting S2"])
    assert find_cause(read_go_tests(tmp_path, ("TestA", "fail", lines))["p TestA"], control) == lines[1]


def test_error_of_testify_is_joined_to_its_location(tmp_path: Path) -> None:
    """The location alone says nothing."""
    lines = ["a_test.go:7:", "Error Trace:\t/a_test.go:7", "Error:  \tReceived unexpected error:", "nats: timeout"]
    causes = list_causes(read_go_tests(tmp_path, ("TestA", "fail", [*lines, "Test: TestA"])))
    assert causes == {"p TestA": "a_test.go:7: Received unexpected error: nats: timeout"}


def test_panic_fails_only_the_test_that_has_it(tmp_path: Path) -> None:
    """The parallel test was cut short, and the stack traces do not displace the message."""
    panicking = ("TestA", "", ["panic: nil map", *["main.go:1: frame"] * 1_000])
    outcomes = read_go_tests(tmp_path, ("TestB", "", []), panicking, ("", "fail", []))
    assert list_causes(outcomes) == {"p TestA": "panic: nil map"}


@pytest.mark.parametrize("name", ["junit.xml", "junit.xml/reports/TEST-shop.xml"])
def test_junit_file_or_folder_gives_each_test_and_its_message(name: str, tmp_path: Path) -> None:
    """The tools of Java write one file for each class."""
    (tmp_path / "output").touch()
    (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / name).write_text(JUNIT)
    outcomes = read_outcomes(tmp_path / "output", tmp_path / "junit.xml")
    assert (len(outcomes), list_causes(outcomes)) == (3, {"shop fails": "assert 1 == 2", "shop breaks": "IOError"})


def test_tests_without_a_class_are_named_by_their_suites(tmp_path: Path) -> None:
    """Two ``describe`` blocks of node:test can each have a test of the same name."""
    case = '<testcase name="stores" classname="test">{}</testcase>'.format
    inner = f'<testsuite name="old">{case("<failure/>")}</testsuite>'
    (tmp_path / "output").touch()
    (tmp_path / "junit.xml").write_text(
        f'<testsuites><testsuite name="orders">{inner}{case("")}</testsuite></testsuites>'
    )
    outcomes = read_outcomes(tmp_path / "output", tmp_path / "junit.xml")
    assert {name: each.has_failed for name, each in outcomes.items()} == {
        "orders old stores": True,
        "orders stores": False,
    }


def read_junit(folder: Path, cases: str) -> dict[str, Outcome]:
    (folder / "output").touch()
    (folder / "junit.xml").write_text(f"<testsuites>{cases}</testsuites>")
    return read_outcomes(folder / "output", folder / "junit.xml")


@pytest.mark.parametrize(
    ("failure", "cause"),
    [
        (  # cargo-nextest 0.9.132
            (
                f'<failure message="{PANIC}" type="test failure with exit code 101">{PANIC}:\n'
                "assertion `left == right` failed\n  left: 1\n right: 2\nstack backtrace:\n   0: unwind</failure>"
            ),
            "src/lib.rs:3:25: assertion `left == right` failed left: 1 right: 2",
        ),
        (  # node:test 26
            '<failure message="Expected values to be strictly equal:&#10;&#10;1 !== 2&#10;">[Error]</failure>',
            "Expected values to be strictly equal: 1 !== 2",
        ),
        ("<error>shop.Timeout:\nno reply\n\tat shop.Orders.store(Orders.java:7)</error>", "shop.Timeout: no reply"),
        ('<failure message=" " type=" "/>', "failed"),
    ],
    ids=["nextest", "node", "java", "blank"],
)
def test_reason_after_an_introducing_line_is_part_of_the_cause(failure: str, cause: str, tmp_path: Path) -> None:
    """The stack trace is not."""
    assert list_causes(read_junit(tmp_path, f'<testcase name="a">{failure}</testcase>')) == {"a": cause}


def test_panic_in_the_output_of_a_rust_program_has_its_reason() -> None:
    """Rust prints it on the line after the location."""
    lines = ["connected", f"{PANIC}:", "no responders", "note: run with `RUST_BACKTRACE=1`", "error: test failed"]
    assert find_cause(Outcome(has_failed=True, lines=lines), None) == "src/lib.rs:3:25: no responders"


def test_failure_of_a_todo_test_is_no_result(tmp_path: Path) -> None:
    """node:test reports it, and exits with 0."""
    case = '<testcase name="a"><skipped type="todo" message="true"/><failure message="1 == 2"/></testcase>'
    assert read_junit(tmp_path, case) == {}


BENCHMARKS = """package shop

import ("os"; "testing")

func BenchmarkFirst(b *testing.B) { for b.Loop() {} }
func BenchmarkMiddle(b *testing.B) {
    b.Run("part", func(b *testing.B) {
        switch os.Getenv("END") {
        case "fatal": b.Fatal("timeout")
        case "exit": println("no server"); os.Exit(1)
        }
        for b.Loop() {}
    })
}
func BenchmarkLast(b *testing.B) { b.Run("part", func(b *testing.B) { for b.Loop() {} }) }
"""


@pytest.mark.long
@pytest.mark.needs("go")
def test_benchmark_of_go_fails_only_if_it_has_failed(tmp_path: Path) -> None:
    """Go reports no end of a benchmark that passes."""
    (tmp_path / "go.mod").write_text("module shop\n")
    (tmp_path / "a_test.go").write_text(BENCHMARKS)
    for end, cause in {"": "", "fatal": "a_test.go:9: timeout", "exit": "no server"}.items():
        words = ["go", "test", "-json", "-vet=off", "-bench=.", "-benchtime=1x"]
        with (tmp_path / "output").open("wb") as output:
            subprocess.run(words, cwd=tmp_path, env=os.environ | {"END": end}, stdout=output, check=False, timeout=600)
        outcomes = read_outcomes(tmp_path / "output", tmp_path / "absent")
        assert list_causes(outcomes) == ({"shop BenchmarkMiddle/part": cause} if cause else {})
        assert "shop BenchmarkFirst" in outcomes


def test_panic_fails_only_the_benchmark_that_has_it(tmp_path: Path) -> None:
    """The events are fixed, because a real benchmark's panic races with the start of the next one."""
    benchmarks = ("BenchmarkA", "", []), ("BenchmarkB", "", ["BenchmarkB-2 1 160.0 ns/op", "panic: nil map"])
    assert list_causes(read_go_tests(tmp_path, *benchmarks)) == {"p BenchmarkB": "panic: nil map"}


def test_test_that_refjs_cuts_short_has_not_failed(tmp_path: Path) -> None:
    """``--kill`` restarts a command, and ``--stop-after`` ends it. If the output just ends, the test has failed."""
    killed = ("", "", []), ("TestA", "", [])
    assert list(read_go_tests(tmp_path, *killed, ("", "pass", []), ("TestB", "pass", []))) == ["p TestB"]
    assert list(list_causes(read_go_tests(tmp_path, *killed))) == ["p TestA"]
    assert read_outcomes(tmp_path / "output", tmp_path / "absent", was_stopped=True) == {}


def test_random_id_is_no_part_of_a_test_name(tmp_path: Path) -> None:
    """Runs can then be compared, while numbered cases stay apart."""
    names = "T/a22bb451-da99-4802-9877-d1517eea1299", "U/01ARZ3NDEKTSV4RRFFQ69G5FAV", "V/1", "V/2"
    outcomes = read_go_tests(tmp_path, *((each, "pass", []) for each in names))
    assert list(outcomes) == ["p T/#", "p U/#", "p V/1", "p V/2"]


def test_causes_are_equal_if_only_numbers_and_random_names_differ() -> None:
    """Two lines of one file are two causes."""
    one, same, other = "a.go:7: S_1f3 has 4", "a.go:7: S_9c0 has 12", "a.go:17: S_1f3 has 4"
    assert generalise_cause(one) == generalise_cause(same) != generalise_cause(other)


@settings(max_examples=60, derandomize=True, deadline=None)
@given(st.integers(0, len(JUNIT)), st.binary(max_size=4) | st.just(b'<?xml version="1.0" encoding="none"?>'))
def test_damaged_results_give_printable_text(tmp_path_factory: pytest.TempPathFactory, at: int, junk: bytes) -> None:
    """A killed command leaves partial files, and a test can print anything."""
    folder, event = tmp_path_factory.mktemp("results"), b'{"Action":"fail","Test":"T\\u001b[2J","Package":"p"}\n'
    line = event[: at % len(event)] + junk + event[at % len(event) :]
    (folder / "output").write_bytes(event + line)
    (folder / "junit.xml").write_bytes(JUNIT[:at].encode() + junk)
    outcomes = read_outcomes(folder / "output", folder / "junit.xml")
    assert all(each.isprintable() for each in [*outcomes, *list_causes(outcomes).values(), decode_output_line(line)])
