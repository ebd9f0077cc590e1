"""Parsing of backups, whose contents may be arbitrary."""

import json

import pytest

from refjs.core.api_json.backup import ConsumerBackup, decode_consumer_backup


@pytest.mark.req("STR-RST-002")
@pytest.mark.parametrize("key", ["²", "9" * 5000])
def test_sequence_key_must_be_a_64_bit_number(key: str) -> None:
    """A key that is not a 64-bit number is rejected for a pending message and skipped for a redelivered one."""
    state = {"pending": {key: {"Sequence": 1, "Timestamp": 1}}}
    assert decode_consumer_backup(json.dumps({"config": {}, "state": state}).encode()) == f"invalid sequence {key}"
    backup = decode_consumer_backup(json.dumps({"config": {}, "state": {"redelivered": {key: 1, "7": 2}}}).encode())
    assert isinstance(backup, ConsumerBackup)
    assert backup.redelivered == {7: 2}
