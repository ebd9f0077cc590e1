"""``whatif`` finds the zones and regions of the servers, and predicts the loss of each one."""

import json
from pathlib import Path

import pytest

from refjs.cli.main import main
from sim.whatif.failures import FAILURES, list_failures
from sim.whatif.inputs import read_stream_settings
from sim.whatif.settings import BadSettingsError, Layout, Place
from sim.whatif.site_layout import SiteOptions
from sim.whatif.site_setup import draw_holders
from tests.sim.whatif.input_files import FILES


def write_files(folder: Path, tags: list[str], jetstream: str = "", holders: str = "") -> list[Path]:
    """Write a file for each of the servers ``s0``, ``s1``, ..., and stream info whose replicas are on ``holders``."""
    texts = [
        f"server_name: s{number}\nserver_tags: {each}\njetstream {{ {jetstream} }}\ncluster {{ name: c }}"
        for number, each in enumerate(tags)
    ]
    if holders:
        leader, *others = holders.split()
        cluster = {"name": "c", "leader": leader, "replicas": [{"name": name} for name in others]}
        texts.append(json.dumps(json.loads((FILES / "stream.json").read_text()) | {"cluster": cluster}))
    for number, text in enumerate(texts):
        (folder / str(number)).write_text(text)
    return [folder / str(number) for number in range(len(texts))]


@pytest.mark.parametrize(
    ("tags", "jetstream", "layout"),
    [
        (['"AZ:1"', '["ssd", "az:2"]', '"zone:3"'], "", Layout((Place("1"), Place("2"), Place("3")))),
        (
            ['"rack:x"', '"rack:y"', '"rack:y"'],
            'unique_tag: "rack"',
            Layout((Place("x"), Place("y"), Place("y")), "zone"),
        ),
        (
            ['"region:eu"', '"region:us"'],
            'unique_tag: "region:"',
            Layout((Place("eu", "eu"), Place("us", "us")), "region"),
        ),
        (['"ssd"', '"ssd"', '"hdd"'], "", Layout()),
    ],
)
def test_tags_give_the_sites(tmp_path: Path, tags: list[str], jetstream: str, layout: Layout) -> None:
    """The usual prefixes and that of ``unique_tag`` name a site."""
    ((settings, notes),) = read_stream_settings(write_files(tmp_path, tags, jetstream))
    assert (settings.layout, notes.warnings) == (layout, [])


def test_tags_of_only_some_servers_give_a_warning(tmp_path: Path) -> None:
    """A report without the failures of sites says why they are missing."""
    ((settings, notes),) = read_stream_settings(write_files(tmp_path, ['"az:1"']))
    assert settings.layout == Layout()
    assert "Sites are not simulated" in notes.warnings[0]


def test_each_zone_and_region_can_fail_once() -> None:
    """A region's only zone has no failure of its own, and zones with one name are told apart."""
    ((settings, _),) = read_stream_settings([], None, SiteOptions(["eu/a=2", "eu/b=1", "us/a=2"]))
    names = [name.removeprefix("power_") for name in list_failures(settings.layout) if name not in FAILURES][::2]
    assert (settings.servers, names) == (5, ["zone_eu_a", "zone_b", "region_eu", "region_us"])


@pytest.mark.parametrize(
    ("sites", "servers", "problem"),
    [
        (["a"], None, "takes a zone and its number of servers"),
        (["a=9", "b=1"], None, "the limit is 9"),
        (["a=2", "b=1"], 5, "the cluster has 5"),
        (["eu/a=2", "b=1"], None, "only some servers have a region"),
    ],
)
def test_wrong_site_option_gets_one_sentence(sites: list[str], servers: int | None, problem: str) -> None:
    """The sentence says what to change."""
    with pytest.raises(BadSettingsError, match=problem):
        read_stream_settings([], servers, SiteOptions(sites))


@pytest.mark.needs("go")
def test_zone_with_two_replicas_stops_the_stream_and_a_spread_helps(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The stream's info shows where its replicas are, and the zone without one does no harm."""
    files = write_files(tmp_path, ['"az:a"', '"az:a"', '"az:b"', '"az:c"'], holders="s2 s0 s1")
    failures = ["--failure", "partition_zone_a", "--failure", "partition_zone_c"]
    assert main(["sim", "whatif", *map(str, files), *failures, "--seeds", "1", "--jobs", "1", "--json"]) == 0
    crowded, empty = json.loads(capsys.readouterr().out)["streams"][0]["failures"]
    assert crowded["nats_server"]["stall_seconds"]["worst"] >= 20
    assert empty["nats_server"]["stall_seconds"]["worst"] < 5
    assert "unique_tag: one replica per zone" in [each["change"] for each in crowded["changes"]]


def test_unknown_placement_is_the_worst_with_the_first_seed_and_varies_with_the_others() -> None:
    """A report does not depend on where the simulated cluster happens to put a stream."""
    layout = Layout(tuple(map(Place, "aabcc")))
    assert {3, 4} <= set(draw_holders(layout, 3, "zone_c", 0).holders)
    assert len({frozenset(draw_holders(layout, 3, "zone_c", seed).holders) for seed in range(8)}) > 3
    spread = Layout(layout.places, "zone")
    for seed in range(8):
        assert sorted("aabcc"[each] for each in draw_holders(spread, 3, "zone_c", seed).holders) == ["a", "b", "c"]
