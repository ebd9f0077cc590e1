"""The requests of the system account that are compared, and their configuration."""

from typing import Final

CONFIG: Final = """
server_name: S
system_account: SYS
accounts {
  SYS { users: [{user: sys, password: pw}] }
  A { jetstream: enabled, users: [{user: a, password: pw, permissions: {publish: {deny: "secret"}}}] }
  B { users: [{user: b, password: pw}] }
}
"""


OF_SERVER: Final = [
    ("", ""),
    ("", '{"server_name":"X"}'),
    *[(z, "") for z in (".IDZ", ".STATSZ", ".VARZ", ".SUBSZ", ".CONNZ", ".ROUTEZ", ".GATEWAYZ", ".LEAFZ", ".JSZ")],
    *[(z, "") for z in (".HEALTHZ", ".RAFTZ", ".PROFILEZ", ".NOPE", ".ACCSTATZ", ".RELOAD", ".KICK", ".LDM")],
    (".IDZ", "[]"),
    *[(".CONNZ", body) for body in ("[]", '""', "null", "{", "x", '{"limit":1} x', '{"sort":"foo"}', '{"sort":1}')],
    *[
        (".CONNZ", body)
        for body in ('{"auth":true,"subscriptions":true}', '{"subscriptions_detail":true}', '{"cid":99}')
    ],
    *[(".CONNZ", body) for body in ('{"acc":"A","filter_subject":"foo.1"}', '{"acc":"A","filter_subject":"bar"}')],
    *[
        (".CONNZ", body)
        for body in ('{"filter_subject":"bar"}', '{"acc":"NO"}', '{"user":"a","limit":1}', '{"state":1}')
    ],
    *[
        (".CONNZ", body)
        for body in ('{"server_name":"S"}', '{"server_name":"s"}', '{"host":"127.0"}', '{"domain":"x"}')
    ],
    *[(".CONNZ", body) for body in ('{"host":"127.0","exact_match":true}', '{"cluster":"x"}', '{"tags":["x"]}')],
    (".JSZ", '{"account":"A","streams":true,"raft":true}'),
    (".HEALTHZ", '{"stream":"S"}'),
    (".HEALTHZ", '{"account":"NO","stream":"S","details":true}'),
    (".VARZ", '{"exact_match":1}'),
    (".PROFILEZ", '{"duration":"x"}'),
]


ABOUT_ACCOUNTS: Final = [
    *[("A", kind, "") for kind in ("CONNZ", "LEAFZ", "JSZ", "STATZ", "CONNS", "NOPE")],
    *[("NO", kind, "") for kind in ("CONNZ", "LEAFZ", "JSZ", "INFO", "STATZ", "CONNS", "SUBSZ")],
    *[("B", kind, "") for kind in ("CONNZ", "JSZ", "STATZ", "CONNS")],
    ("B", "STATZ", '{"include_unused":true}'),
    ("A", "JSZ", '{"streams":true,"config":true}'),
    ("PING", "STATZ", '{"accounts":["A","B"]}'),
    ("PING", "STATZ", '{"accounts":["B"]}'),
    ("PING", "STATZ", '{"accounts":["B"],"include_unused":true}'),
    ("PING", "STATZ", '{"accounts":"B"}'),
    ("PING", "CONNZ", ""),
]

FOR_OTHER_SERVERS: Final = (
    *('{"server_name":"X"}', '{"server_name":"s"}', '{"domain":"x"}', '{"host":"127.0","exact_match":true}'),
    *('{"cluster":"x"}', '{"tags":["x"]}'),
)
"""The filters in ``OF_SERVER`` that the server does not match, so that it does not respond."""

ABOUT_UNUSED_ACCOUNTS: Final = (
    *((account, kind, "") for account in ("NO", "B") for kind in ("STATZ", "CONNS")),
    ("PING", "STATZ", '{"accounts":["B"]}'),
)
"""The requests in ``ABOUT_ACCOUNTS`` that get no response, because the account has no connections."""
