"""``open_findings`` holds the shrunk traces and plans of findings that are not settled yet.

Each file is a strict expected failure: its test fails if the file no longer shows its symptom. A plan moves to
``tests/sim/checkers/found`` once it passes. A trace is deleted once refjs is fixed or the suite recognises its
difference.
"""

from __future__ import annotations

import re
from contextlib import closing
from pathlib import Path
from typing import Final

import pytest

from tests.search import finding_players
from tests.search.finding_players import Symptoms

FOLDER: Final = Path(__file__).with_name("open_findings")

_PLANS: Final = r".+\.yaml"
_IN_PROCESS: Final = r"(reference(?!-on-nats-server-)|simulator|storage|replay)-.+\.json"
_AGAINST_REFERENCE: Final = r"reference-on-nats-server-.+\.json"
_AGAINST_CORE: Final = r"oracle-.+\.json"
_ON_CLUSTERS: Final = r"cluster-.+\.json"

_UNANSWERED: Final = r" +\{error: \{code: 503, err_code: 10008.* instead of \{\}; 0 down"
_SYMPTOMS: Final = {
    "cluster-consumer-count-after-restore": r"^STREAM.INFO state.consumer_count 0 instead of 1;",
    "cluster-consumer-evacuation-during-move": r"^reply CONSUMER.PEER.EVACUATE .*success: true.* instead of .*10075",
    "cluster-delete-unanswered": rf"^reply STREAM.DELETE{_UNANSWERED}",
    "cluster-duplicate-after-evacuation": r"^reply publish +\{\} instead of \{duplicate: true\}",
    "cluster-duplicate-after-move": r"^reply publish +\{\} instead of \{duplicate: true\}",
    "cluster-late-consumer": r"^STREAM.INFO state.consumer_count 1 instead of 0; 2 down",
    "cluster-move-from-stopped-server": r"^reply ACCOUNT.STREAM.MOVE .*10044.* instead of .*10040",
    "cluster-new-server-unhealthy": r"^/healthz status 200 instead of 503;",
    "cluster-repeated-create-without-leader": r"^reply STREAM.CREATE +\{type.* instead of \{error: \{code: 503",
    "cluster-scale-after-tag-change": r"^reply STREAM.UPDATE +\{type.* instead of \{error: .*10005",
    "cluster-scale-into-full-tier": r"^reply STREAM.UPDATE +\{type.* instead of \{error: .*10027",
    "cluster-step-down-to-killed-server": r"^reply META.LEADER.STEPDOWN .*success: true.* instead of .*10005",
    "cluster-update-to-interest": r"^reply STREAM.UPDATE state.messages 1 instead of 0;",
    "cluster-update-unanswered": rf"^reply STREAM.UPDATE{_UNANSWERED}",
    "last-delivery-lost-in-power-failure": r"^C4: .* expected S1/c to repeat its unacknowledged delivery",
    "oracle-ack-floor-after-burst": r"^CONSUMER.INFO .json.ack_floor.stream_seq more",
    "oracle-ack-floor-after-exhaustion": r"^CONSUMER.INFO .json.ack_floor.consumer_seq less",
    "oracle-consumer-state-after-kill": r"^CONSUMER.INFO .json.delivered.consumer_seq less",
    "oracle-max-age-update-near-expiry": r"^STREAM.UPDATE .json.state.messages more",
    "oracle-restore-as-work-queue-after-reset": r"^upload .json.state without \['num_deleted'\]",
    "oracle-terminated-advisory-near-expiry": r"^subscribe +nothing instead of dict",
    "pause-advisory-after-step-down": r"^M5: message 4 for step 2 .* expected no such message",
    "reference-empty-token-after-consumer-deletion": r"^stream.state.messages .* has 0, and the reference has 1",
    "reference-mirror-first-seq-after-restart": r"^stream.state.first_seq .* has 9, and the reference has 0",
    "reference-on-nats-server-burst-during-redeliveries-seed-392": r"^deliveries of sub9:",
}
"""A regular expression for the symptom of each file, so that a crash or another difference is not taken for it."""


class OpenFindingError(Exception):
    """A file has shown the symptom for which it was saved."""


_still_open = pytest.mark.xfail(reason="The finding is open.", raises=OpenFindingError, strict=True)


def _parametrize_files(pattern: str) -> pytest.MarkDecorator:
    paths = [path for path in sorted(FOLDER.glob("*")) if re.fullmatch(pattern, path.name)]
    return pytest.mark.parametrize("path", paths, ids=[path.stem for path in paths])


def _check_symptoms(wanted: str, symptoms: Symptoms) -> None:
    """Raise ``OpenFindingError`` at the first symptom that matches ``wanted``. Fail if only other symptoms appear."""
    others: list[str] = []
    with closing(symptoms):
        for symptom in symptoms:
            if re.search(wanted, symptom):
                raise OpenFindingError(symptom)
            others.append(symptom)
    assert others == []


def test_every_file_has_one_player_and_one_symptom() -> None:
    """A file whose name no player takes would never be played."""
    patterns = (_PLANS, _IN_PROCESS, _AGAINST_REFERENCE, _AGAINST_CORE, _ON_CLUSTERS)
    paths = sorted(FOLDER.glob("*"))
    assert [path.name for path in paths if sum(bool(re.fullmatch(each, path.name)) for each in patterns) != 1] == []
    assert sorted(path.stem for path in paths) == sorted(_SYMPTOMS)


def test_another_symptom_is_not_the_expected_failure() -> None:
    """The judges turn an exception into a failure, so a crash reaches the test as a symptom."""
    with pytest.raises(AssertionError, match="KeyError"):
        _check_symptoms("^C4: ", (each for each in ["KeyError in decide: 'S'"]))


@pytest.mark.long
@_still_open
@_parametrize_files(_PLANS)
def test_plan_of_an_open_finding_passes(path: Path) -> None:
    """The plan's first line gives the cause."""
    _check_symptoms(_SYMPTOMS[path.stem], finding_players.play_plan(path))


@_still_open
@_parametrize_files(_IN_PROCESS)
def test_trace_of_a_deterministic_judge_passes(path: Path) -> None:
    """The name of the file gives the judge and its seed."""
    _check_symptoms(_SYMPTOMS[path.stem], finding_players.play_in_process(path))


@pytest.mark.slow
@pytest.mark.peer("2.15.4")
@_still_open
@_parametrize_files(_AGAINST_REFERENCE)
def test_nats_server_agrees_with_the_reference_in_every_play(path: Path, nats_server_binary: Path) -> None:
    """The difference depends on real time, so the trace is played repeatedly."""
    _check_symptoms(_SYMPTOMS[path.stem], finding_players.play_against_reference(path, nats_server_binary))


@pytest.mark.slow
@pytest.mark.peer("2.15.4")
@_still_open
@_parametrize_files(_AGAINST_CORE)
def test_nats_server_agrees_with_refjs_in_every_play(path: Path, nats_server_binary: Path) -> None:
    """Several of these differences are races in nats-server, so the trace is played repeatedly."""
    _check_symptoms(_SYMPTOMS[path.stem], finding_players.play_against_core(path, nats_server_binary))


@pytest.mark.slow
@pytest.mark.peer("2.15.4")
@_still_open
@_parametrize_files(_ON_CLUSTERS)
def test_cluster_of_nats_server_agrees_with_refjs_in_every_play(path: Path, nats_server_binary: Path) -> None:
    """Elections and placements vary between clusters, so the trace is played repeatedly."""
    _check_symptoms(_SYMPTOMS[path.stem], finding_players.play_on_clusters(path, nats_server_binary))
