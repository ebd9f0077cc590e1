"""Stream and consumer configurations survive their canonical encoding."""

from hypothesis import given
from hypothesis import strategies as st

from refjs.core.types.config import ConsumerConfig, Placement, StreamConfig, StreamSource
from refjs.core.types.plain import decode_consumer_config, decode_stream_config, encode_config

texts = st.text(max_size=3)
maps = st.dictionaries(texts, texts, max_size=2)


@given(st.builds(StreamConfig, metadata=maps))
def test_stream_config_round_trips(config: StreamConfig) -> None:
    """Any stream configuration is decoded to an equal one, which encodes to the same bytes."""
    written = encode_config(config)
    assert decode_stream_config(written) == config
    assert encode_config(decode_stream_config(written)) == written


def test_decoded_configs_share_no_mutable_state() -> None:
    """Changing a decoded configuration does not affect the next one that is decoded from the same bytes."""
    written = encode_config(
        StreamConfig(subjects=["a"], metadata={"a": "b"}, placement=Placement(tags=["a"]), sources=[StreamSource("A")])
    )
    first = decode_stream_config(written)
    assert first.placement is not None
    assert first.placement.tags is not None
    assert first.sources is not None

    first.subjects.append("b")
    first.metadata["c"] = "d"
    first.placement.tags.append("b")
    first.sources.append(StreamSource("B"))

    assert encode_config(decode_stream_config(written)) == written


@given(st.builds(ConsumerConfig, metadata=maps))
def test_consumer_config_round_trips(config: ConsumerConfig) -> None:
    """Any consumer configuration is decoded to an equal one, which encodes to the same bytes."""
    written = encode_config(config)
    assert decode_consumer_config(written) == config
    assert encode_config(decode_consumer_config(written)) == written
