"""An answer names the bugs of its release that concern the user's streams, and no others."""

import dataclasses
import json
from pathlib import Path

import pytest

from refjs.core.types.config import ConsumerConfig, StreamConfig
from refjs.support.known_bugs import RECORD, list_known_bugs, load_release_bugs
from sim.whatif.inputs import read_stream_settings
from tools.lists import format_shipped_bugs

type Config = dict[str, object]

HUB: Config = {"name": "ALL", "sources": [{"name": "JOBS", "external": {"api": "$JS.edge.API"}}]}


@pytest.mark.parametrize(
    ("words", "stream", "consumer", "with_it", "without_it"),
    [
        ("never copied", HUB, {}, "2.10.0 2.12.8 2.12.15", "2.14.0 2.15 refjs"),
        ("#8265", {"num_replicas": 3}, {}, "2.12.11 2.14.2", "2.12.12 2.14.3"),
        ("#8265", {"num_replicas": 1}, {}, "", "2.12.1"),
        ("CON-ACK-004/2", {}, {"ack_policy": "all"}, "2.10 2.15.1", "2.15.3"),
        ("CON-ACK-004/2", {}, {"ack_policy": "explicit"}, "", "2.15.1"),
        ("only message of a subject", {"max_msgs": 9, "max_msgs_per_subject": 1}, {}, "2.15 2.16", "refjs"),
        ("only message of a subject", {"max_msgs": -1, "max_msgs_per_subject": 1}, {}, "", "2.15"),
        ("only message of a subject", {"max_msgs": 9, "max_msgs_per_subject": 1, "storage": "memory"}, {}, "", "2.15"),
    ],
)
def test_bug_is_named_only_for_its_releases_and_settings(
    words: str, stream: Config, consumer: Config, with_it: str, without_it: str
) -> None:
    """All conditions of a bug must hold for one stream."""
    releases = f"{with_it} {without_it}".split()

    named = [each for each in releases if words in " ".join(list_known_bugs(each, [(stream, [consumer])]))]

    assert named == with_it.split()


def test_origin_is_concerned_by_the_stream_that_copies_it() -> None:
    """The work queue alone has no bug to name."""
    queue: Config = {"name": "JOBS", "retention": "workqueue"}

    assert list_known_bugs("2.15", [(queue, [])]) == []
    assert "opt_start_seq" in " ".join(list_known_bugs("2.15", [({"mirror": {"name": "JOBS"}}, []), (queue, [])]))


def test_whatif_warns_of_the_bugs_of_its_release(tmp_path: Path) -> None:
    """The warning comes from a setting that the simulation ignores."""
    (info := tmp_path / "stream.json").write_text(json.dumps({"config": HUB}))

    def warnings(release: str) -> str:
        return " ".join(read_stream_settings([info], release=release)[0][1].warnings)

    assert "this bug of nats-server 2.12.8: If the origin of a mirror or source" in warnings("2.12.8")
    assert "never copied" not in warnings("2.15.4")


def test_every_condition_names_a_setting() -> None:
    """A misspelt condition would never hold."""
    names = {"replicated", "copy", "copied", *(each.name for each in dataclasses.fields(StreamConfig))}
    names |= {f"consumer.{each.name}" for each in dataclasses.fields(ConsumerConfig)}

    assert {each.partition("=")[0] for bug in load_release_bugs() for each in bug.conditions} <= names


def test_shipped_list_is_up_to_date() -> None:
    """``make lists`` would change nothing."""
    assert RECORD.read_text(encoding="utf-8") == format_shipped_bugs()
