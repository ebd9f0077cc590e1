"""NKeys survive encoding and decoding, match the official library, and have a checksum that detects typos."""

import nkeys  # type: ignore[import-untyped]  # it has no annotations
import pytest
from hypothesis import given
from hypothesis import strategies as st
from nacl.signing import SigningKey

from refjs.core.account.claims.nkey import (
    NkeyError,
    Role,
    decode_public_key,
    decode_seed,
    encode_public_key,
    encode_seed,
    is_public_key,
)

roles = st.sampled_from(Role)
keys = st.binary(min_size=32, max_size=32)


@pytest.mark.req("PRO-AUT-003")
@given(roles, keys)
def test_keys_and_seeds_round_trip(role: Role, key: bytes) -> None:
    """A key and a seed are decoded together with their role, which is the first letter of a key."""
    public, seed = encode_public_key(role, key), encode_seed(role, key)
    assert (public[0], seed[:2]) == (role.value, "S" + role.value)
    assert decode_public_key(public) == (role, key)
    assert decode_seed(seed) == (role, key)
    assert [other for other in Role if is_public_key(public, other)] == [role]


@given(st.sampled_from([Role.ACCOUNT, Role.OPERATOR, Role.USER, Role.SERVER, Role.CLUSTER]), keys)
def test_encoding_matches_the_official_nkeys_library(role: Role, key: bytes) -> None:
    """Seeds and keys are written as the official library writes them."""
    official = nkeys.from_seed(bytearray(encode_seed(role, key).encode()))
    assert official.public_key.decode() == encode_public_key(role, bytes(SigningKey(key).verify_key))


@given(roles, keys, st.data())
def test_key_with_a_mistyped_letter_is_refused(role: Role, key: bytes, data: st.DataObject) -> None:
    """Replacing one letter of a key never gives another valid key."""
    public = encode_public_key(role, key)
    position = data.draw(st.integers(0, len(public) - 1))
    letter = data.draw(st.sampled_from("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567").filter(lambda c: c != public[position]))
    with pytest.raises(NkeyError):
        decode_public_key(public[:position] + letter + public[position + 1 :])


@given(st.one_of(st.text(max_size=60), st.text("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567", max_size=60)))
def test_arbitrary_text_is_refused_or_round_trips(text: str) -> None:
    """A text is either refused or is exactly the encoding of the key that it decodes to."""
    for decode, encode in ((decode_public_key, encode_public_key), (decode_seed, encode_seed)):
        try:
            role, key = decode(text)
        except NkeyError:
            continue
        assert encode(role, key) == text
