"""Subject transforms by example: each line was observed on nats-server 2.15.1."""

import pytest

from refjs.core.subject.import_transform import references_to_wildcards
from refjs.core.subject.transform import Transform, parse_transform
from refjs.core.types.rng import Rng

_HUGE = b"9" * 5_000

_RESULTS = [
    # source, destination, subject, expected result
    (b"a.*", b"b.$1", b"a.x", b"b.x"),
    (b"a.*", b"b.{{wildcard(1)}}", b"a.x", b"b.x"),
    (b"a.*", b"b.{{ Wildcard ( 1 ) }}", b"a.x", b"b.x"),
    (b"a.*.*", b"b.$2.$1", b"a.x.y", b"b.y.x"),
    (b"a.*", b"b.$0", b"a.x", b"b.a"),
    (b"a.*", b"b.{{wildcard(-1)}}", b"a.x", b"b.a"),
    (b"a.*", b"b.$x", b"a.x", b"b.$x"),
    (b"a.*", b"b.x$1", b"a.x", b"b.x$1"),
    (b"a.*", b"b.{{wildcard(1)}}x", b"a.x", b"b.{{wildcard(1)}}x"),
    (b"a.*", b"b.{{}}", b"a.x", b"b.{{}}"),
    (b"a.*", b"b.{{split(1,.)}}", b"a.x", b"b.{{split(1,.)}}"),
    (b"a.*", b"b.{{partition(5,1)}}{{wildcard(1)}}", b"a.x", b"b.x"),
    (b"a.>", b"b.>", b"a.x.y", b"b.x.y"),
    (b"a.*.>", b"b.$1.>", b"a.x.y.z", b"b.x.y.z"),
    (b"a.*.>", b"b.>", b"a.x.y", b"b.y"),
    (b">", b"x.{{partition(10)}}.>", b"a.b", b"x.2.a.b"),
    (b"a.*", b"b.{{partition(5,1)}}", b"a.foo-bar", b"b.1"),
    (b"a.*", b"b.{{partition(5)}}", b"a.foo-bar", b"b.2"),
    (b"a.*.*", b"b.{{partition(3,1,2)}}", b"a.x.y", b"b.1"),
    (b"a.*.*", b"b.{{partition(3,2,1)}}", b"a.x.y", b"b.0"),
    (b"a.*", b"b.{{partition(0,1)}}", b"a.b", b"b.0"),
    (b"a.*", b"b.{{partition(-1,1)}}", b"a.b", b"b.3876335077"),
    (b"a.*", b"b.{{partition(-2147483649,1)}}", b"a.b", b"b.1728851430"),
    (b"a.b", b"c.{{partition(5,1,2)}}", b"a.b", b"c.2"),
    (b"a.*", b"b.{{split(1,-)}}", b"a.-x--y-", b"b.x.y"),
    (b"a.*", b"b.{{split(1,-)}}.c", b"a.--", b"b..c"),
    (b"a.*", b"b.{{split(1,)}}", b"a.x\xc3\xa9", b"b.x.\xc3\xa9"),
    (b"a.*", b"b.{{splitfromleft(1,2)}}", b"a.abcde", b"b.ab.cde"),
    (b"a.*", b"b.{{SplitFromRight(1,2)}}", b"a.abcde", b"b.abc.de"),
    (b"a.*", b"b.{{slicefromleft(1,2)}}", b"a.abcde", b"b.ab.cd.e"),
    (b"a.*", b"b.{{slicefromright(1,2)}}", b"a.abcde", b"b.a.bc.de"),
    (b"a.*", b"b.{{left(1,2)}}", b"a.abcde", b"b.ab"),
    (b"a.*", b"b.{{right(1,2)}}", b"a.abcde", b"b.de"),
    (b"a.*", b"b.{{left(1,5)}}", b"a.abcde", b"b.abcde"),
    (b"a.*", b"b.{{slicefromleft(1,-1)}}", b"a.abcde", b"b.abcde"),
    (b"a.*", b"b.{{random(1)}}", b"a.x", b"b.0"),
    (b"a.*", b"b.{{random(0)}}", b"a.x", b"b.0"),
    (b"a.*", b"b.{{random(-1)}}", b"a.x", b"b.0"),
    (b"a.*", b"b.$1", b"a.x.y", None),
    (b"a.*", b"b.$1", b"a.", None),
    (b"a.b", b"c", b"a.b", b"c"),
]

_IN = "invalid mapping destination: "
_FAULTS = [
    (b"a.*", b"b.*", "invalid subject"),
    (b"a.*", b"b.>", "invalid subject"),
    (b"a.>", b"b", "invalid subject"),
    (b"a..b", b"c", "invalid subject"),
    (b"a.*", b"$2.*", "invalid subject"),
    (b"a.*", b"{{wildcard(x)}}.>", "invalid subject"),
    (b"a.>", b"b.>.x", _IN + "invalid transform in x"),
    (b"a.*", b"x.>.y z", _IN + "invalid transform in y z"),
    (b"a.*", b"b..c", _IN + "invalid transform"),
    (b"a.*", b"x.b c.y", _IN + "invalid transform"),
    (b"a.*", b"*.b c", _IN + "invalid transform"),
    (b"a.*", b"b.{{foo(1)}}", _IN + "unknown function in {{foo(1)}}"),
    (b"a.*", b"*.{{WILDCARD(1)}}", _IN + "unknown function in {{WILDCARD(1)}}"),
    (b"a.*", b"b.{{x}}", _IN + "unknown function in {{x}}"),
    (b"a.*", b"b.{{wildcard(2)}}", _IN + "wildcard index out of range in {{wildcard(2)}}: [2]"),
    (b"a.*", b"b.$2", _IN + "wildcard index out of range in $2: [2]"),
    (b"a", b"b.$1", _IN + "wildcard index out of range in $1"),
    (b"a.b", b"c.{{left(0,1)}}", _IN + "wildcard index out of range in {{left(0,1)}}"),
    (b"a.>", b"b.$1.>", _IN + "wildcard index out of range in $1: [1]"),
    (b"a.*", b"b.{{partition(5,3,2)}}", _IN + "wildcard index out of range in {{partition(5,3,2)}}: [3]"),
    (b"a.*", b"b.{{wildcard()}}", _IN + "not enough arguments passed to the function in {{wildcard()}}"),
    (b"a.*", b"b.{{wildcard(1,)}}", _IN + "too many arguments passed to the function in {{wildcard(1,)}}"),
    (b"a.*", b"b.{{split(1)}}", _IN + "not enough arguments passed to the function in {{split(1)}}"),
    (b"a.*", b"b.{{left(1,2,3)}}", _IN + "too many arguments passed to the function in {{left(1,2,3)}}"),
    (b"a.*", b"b.{{random(5,1)}}", _IN + "not enough arguments passed to the function in {{random(5,1)}}"),
]
_BAD_ARGUMENTS = [
    b"{{wildcard(x)}}",
    b"{{wildcard(\t1)}}",
    b"{{wildcard(9223372036854775808)}}",
    b"{{partition()}}",
    b"{{partition(2147483648,1)}}",
    b"{{partition(5,)}}",
    b"{{random()}}",
    b"{{random(2147483648)}}",
    b"{{split(1, - )}}",
    b"{{split(x,-)}}",
    b"{{left(1,)}}",
    b"{{left(2,4294967297)}}",
    b"{{left(1,-2147483649)}}",
]


@pytest.mark.req("STR-TRF-002", "STR-TRF-003", "STR-TRF-006")
@pytest.mark.parametrize(("source", "destination", "subject", "expected"), _RESULTS)
def test_transform_output_matches_nats_server(
    source: bytes, destination: bytes, subject: bytes, expected: bytes | None
) -> None:
    """A subject is transformed as nats-server does it, or gives no result if the source does not match."""
    transform = parse_transform(source, destination)

    assert isinstance(transform, Transform), transform
    assert transform.apply(subject, Rng(1)) == expected


@pytest.mark.req("STR-TRF-004", "STR-TRF-005")
@pytest.mark.parametrize(("source", "destination", "expected"), _FAULTS)
def test_invalid_transform_is_rejected_with_nats_server_text(source: bytes, destination: bytes, expected: str) -> None:
    """An invalid transform is rejected with nats-server's error text for its first fault."""
    assert parse_transform(source, destination) == expected


@pytest.mark.req("STR-TRF-005")
@pytest.mark.parametrize("call", _BAD_ARGUMENTS)
def test_invalid_function_argument_is_rejected(call: bytes) -> None:
    """An argument that is not a valid number of its type is rejected."""
    expected = _IN + "function argument is invalid or in the wrong format in " + call.decode()

    assert parse_transform(b"a.*", b"b." + call) == expected


@pytest.mark.req("STR-TRF-002")
def test_random_is_below_its_bound() -> None:
    """``random(n)`` draws every number below n, and no other."""
    transform = parse_transform(b"a", b"b.{{random(-3)}}")
    rng = Rng(7)

    assert isinstance(transform, Transform)
    assert {transform.apply(b"a", rng) for _ in range(100)} == {b"b.0", b"b.1", b"b.2"}


@pytest.mark.req("STR-TRF-005", "PRO-ACC-002")
def test_huge_number_is_rejected_as_argument_and_literal_after_dollar() -> None:
    """A huge argument is rejected like a slightly too large one. After ``$``, it refers to no existing wildcard."""
    for call in (b"{{wildcard(%b)}}", b"{{partition(%b,1)}}", b"{{random(-%b)}}", b"{{left(1,%b)}}"):
        assert "function argument is invalid" in str(parse_transform(b"a.*", b"b." + call % _HUGE))
    reference = parse_transform(b"a.*", b"b.$" + _HUGE)
    assert isinstance(reference, Transform)
    assert reference.apply(b"a.x", Rng(1)) == b"b.$" + _HUGE
    assert references_to_wildcards(b"a.$" + _HUGE) == b"a.*"
