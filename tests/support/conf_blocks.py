"""Every configuration key in its block, and values of every type to try with it."""

from typing import Final

VALUES: Final = ("7", "-1", "1.5", "true", "xyz", '"a b"', '"3s"', '[a, "b"]', "[{a: 1}]", "{zz: 1}")

_KEY: Final = "UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4"
_SHARED: Final = (
    "accounts {{{{ B {{{{ exports [ {{{{stream: foo}}}}, {{{{service: bar}}}} ] }}}}, A {{{{ imports [ {} ] }}}} }}}}"
)
_FOO_OF_B: Final = "{service: {account: B, subject: foo}}"
_ISSUER: Final = "ABJHLOVMPA4CI6R5KLNGOB4GSLNIY7IOUPAJC4YFNDLQVIOBYQGUWVLA"

BLOCKS: Final = {
    "{}": (
        "listen client_advertise port server_name host net debug trace trace_verbose trace_headers logtime logtime_utc "
        "no_sublist_cache accounts_resolver allowed_algorithms "
        "mappings maps disable_sublist_cache accounts authorization http http_port monitor_port https https_port "
        "http_base_path cluster gateway leaf leafnodes store_dir storedir jetstream logfile log_file "
        "logfile_size_limit log_size_limit logfile_max_num log_max_num syslog remote_syslog pidfile pid_file "
        "ports_file_dir prof_port prof_block_rate max_control_line max_payload max_pending max_connections max_conn "
        "max_connect_line "
        "max_traced_msg_len max_subscriptions max_subs max_sub_tokens max_subscription_tokens ping_interval ping_max "
        "tls allow_non_tls write_deadline write_timeout lame_duck_duration lame_duck_grace_period operator operators "
        "root roots root_operator root_operators resolver account_resolver resolver_tls resolver_preload "
        "resolver_pinned_accounts no_auth_user system_account system no_system_account no_system no_sys_acc trusted "
        "trusted_keys connect_error_reports reconnect_error_reports websocket ws mqtt server_tags server_metadata "
        "default_js_domain default_sentinel ocsp_cache ocsp no_fast_producer_stall max_closed_clients feature_flags "
        "proxy_protocol proxies no_header_support nonsense"
    ),
    "authorization {{ {} }}": (
        "user username pass password token users timeout default_permissions default_permission permissions "
        "auth_callout auth_hook proxy_required nonsense"
    ),
    "authorization {{ users: [ {{ user: u, {} }} ] }}": (
        "username pass password nkey permissions permission authorization allowed_connection_types connection_types "
        "clients proxy_required nonsense"
    ),
    f"authorization {{{{ users: [ {{{{ nkey: {_KEY}, {{}} }}}} ] }}}}": "user password permissions",
    "authorization {{ users: [ {{ user: u, permissions: {{ {} }} }} ] }}": (
        "pub publish import sub subscribe export allow_responses publish_allow_responses allow deny"
    ),
    "authorization {{ users: [ {{ user: u, permissions: {{ pub: {{ {} }} }} }} ] }}": "allow deny max",
    "authorization {{ users: [ {{ user: u, permissions: {{ sub: {{ {} }} }} }} ] }}": "allow deny",
    "authorization {{ users: [ {{ user: u, permissions: {{ allow_responses: {{ {} }} }} }} ] }}": (
        "max max_msgs max_messages max_responses expires expiration ttl"
    ),
    "authorization {{ auth_callout {{ {} }} }}": "issuer account acc auth_users users key xkey allowed_accounts",
    f"authorization {{{{ auth_callout {{{{ issuer: {_ISSUER}, auth_users: [a], {{}} }}}} }}}}": (
        "account acc key xkey allowed_accounts nonsense"
    ),
    "accounts {{ A {{ {} }} }}": (
        "users exports imports jetstream mappings maps limits default_permissions nkey msg_trace trace_dest nonsense"
    ),
    "accounts {{ A {{ limits {{ {} }} }} }}": (
        "max_connections max_conn max_subscriptions max_subs max_payload max_pay max_leafnodes max_leafs nonsense"
    ),
    "accounts {{ A {{ jetstream {{ {} }} }} }}": (
        "memory "
        "max_memory max_mem mem max_store max_file max_disk store disk max_streams streams max_consumers consumers "
        "max_bytes_required max_stream_bytes max_bytes memory_max_stream_bytes mem_max_stream_bytes "
        "disk_max_stream_bytes store_max_stream_bytes max_ack_pending cluster_traffic nonsense"
    ),
    "accounts {{ A {{ exports [ {{ {} }} ] }} }}": "stream service",
    "accounts {{ A {{ exports [ {{ service: foo, {} }} ] }} }}": (
        "accounts response response_type response_threshold threshold response_max_time response_time latency "
        "allow_trace nonsense"
    ),
    "accounts {{ A {{ exports [ {{ stream: foo, {} }} ] }} }}": "accounts nonsense",
    "accounts {{ A {{ exports [ {{ service: foo, latency {{ subject: bar, {} }} }} ] }} }}": "sampling",
    "accounts {{ A {{ imports [ {{ {} }} ] }} }}": "stream service to prefix share allow_trace nonsense",
    _SHARED.format("{{ stream {{account: B, subject: foo}}, {} }}"): "prefix share allow_trace nonsense",
    _SHARED.format("{{ service {{account: B, subject: bar}}, {} }}"): "prefix share nonsense",
    _SHARED.format("{{ service {{account: B, subject: bar, {} }} }}"): "account nonsense",
    "mappings {{ foo: [ {{ destination: bar, {} }} ] }}": "weight nonsense",
    "mappings {{ {} }}": "foo foo..bar",
    "jetstream {{ {} }}": (
        "enabled strict store_dir storedir store max_memory_store max_mem_store max_mem max_file_store max_file domain "
        "encryption_key key ek prev_key cipher sync sync_interval extension_hint limits tpm unique_tag "
        "max_outstanding_catchup max_buffered_size max_buffered_msgs request_queue_limit info_queue_limit "
        "meta_compact meta_compact_size meta_compact_sync max_concurrent_io enable prev_ek prev_encryption_key "
        "nonsense"
    ),
    "jetstream {{ limits {{ {} }} }}": (
        "max_ack_pending max_ha_assets max_request_batch duplicate_window batch default_max_consumers nonsense"
    ),
    "jetstream {{ limits {{ batch {{ {} }} }} }}": (
        "max_inflight_per_stream max_inflight_total max_msgs timeout nonsense"
    ),
    "tls {{ {} }}": (
        "cert_file key_file ca_file verify verify_and_map verify_cert_and_check_known_urls insecure timeout "
        "cipher_suites curve_preferences min_version pinned_certs handshake_first first immediate "
        "connection_rate_limit certs certificates cert_match_skip_invalid allow_insecure_cipher_suites nonsense"
    ),
    "tls {{ certs: [ {{ {} }} ] }}": "cert_file key_file nonsense",
    "websocket {{ {} }}": (
        "listen port host net advertise no_tls tls same_origin allowed_origins allowed_origin allow_origins "
        "allow_origin origins origin handshake_timeout compression compress authorization authentication jwt_cookie "
        "user_cookie pass_cookie token_cookie no_auth_user headers ping_interval nonsense"
    ),
    "websocket {{ authorization {{ {} }} }}": "user username password pass token timeout nonsense",
    "leafnodes {{ {} }}": (
        "host net port listen authorization remotes reconnect reconnect_delay reconnect_interval tls no_advertise "
        "advertise min_version compression isolate_leafnode_interest isolate write_deadline write_timeout nonsense "
        "leafnode_advertise minimum_version dial_timeout ping_interval ping_max"
    ),
    "leafnodes {{ authorization {{ {} }} }}": (
        "user username pass password timeout users account nkey proxy_required nonsense"
    ),
    "leafnodes {{ authorization {{ users: [ {{ user: u, {} }} ] }} }}": (
        "username pass password account proxy_required nonsense"
    ),
    "leafnodes {{ remotes: [ {{ {} }} ] }}": (
        "url urls account local creds credentials nkey seed tls hub deny_import deny_imports deny_export deny_exports "
        "no_randomize dont_randomize compression ws_compress ws_compression websocket_compression ws_no_masking "
        "websocket_no_masking jetstream_cluster_migrate js_cluster_migrate isolate isolate_leafnode_interest "
        "request_isolation disabled proxy first_info_timeout ignore_discovered_servers dial_timeout websocket_compress "
        "nonsense"
    ),
    "cluster {{ {} }}": (
        "name listen host net port authorization routes tls cluster_advertise advertise no_advertise connect_retries "
        "connect_backoff permissions pool_size accounts compression ping_interval ping_max write_deadline "
        "write_timeout nonsense"
    ),
    "cluster {{ authorization {{ {} }} }}": "user pass timeout users token permissions nonsense",
    "resolver {{ {} }}": "dir type allow_delete hard_delete interval limit ttl timeout nonsense",
}
"""Templates with a slot for one field, and the keys to put in the slot."""

MORE: Final = {
    "authorization": (
        "{token: a, users: [{user: a}]}",
        "{user: a, users: [{user: b}]}",
        "{user: a, token: b}",
        "{users: [{user: a}, {user: a}]}",
        "{users: [{pass: a}]}",
        '{users: [{user: a, nkey: ""}]}',
        '{users: [{nkey: ""}]}',
        "{timeout: 61}",
        '{timeout: "2m"}',
        "{users: [{user: u, permissions: {publish: a..b}}]}",
        '{users: [{user: u, permissions: {subscribe: "foo b..c"}}]}',
        '{users: [{user: u, permissions: {subscribe: ["foo.>", "x >"]}}]}',
        "{users: [{user: u, permissions: {publish {allow: [a], deny: b}, pub: c, allow_responses: true}}]}",
        "{users: [{user: u, allowed_connection_types: [standard, WebSocket]}]}",
        "{users: [{user: u, allowed_connection_types: [standard, foo, bar]}]}",
        f"{{users: [{{nkey: {_KEY}}}, {{nkey: {_KEY}}}]}}",
        f"{{auth_callout {{issuer: {_ISSUER}}}}}",
    ),
    "accounts": (
        "[A, B]",
        "[A, A]",
        "['$G']",
        "{'$G': {}}",
        "{'$SYS': {users: [{user: a}]}}",
        "{A: {users: [{user: a}]}, B: {users: [{user: a}]}}",
        "{A: {imports: [{stream: {account: B, subject: foo}}]}}",
        "{B: {}, A: {imports: [{stream: {account: B, subject: foo}}]}}",
        "{B: {exports: [{service: a, accounts: [C]}]}, C: {}, A: {imports: [{service: {account: B, subject: a}}]}}",
        f"{{B: {{exports: [{{service: foo}}]}}, A: {{imports: [{_FOO_OF_B}, {_FOO_OF_B}]}}}}",
        "{A: {exports: [{service: foo, accounts: [X]}]}}",
        "{A: {exports: [{service: foo, response: chunked}, {service: q, response: streamed}]}}",
        '{A: {exports: [{service: foo, latency: {sampling: 50%, subject: "a.*"}}]}}',
        "{A: {exports: [{stream: foo.*, account_token_position: 2}]}}",
        "{A: {exports: [{stream: foo.*, account_token_position: 3}]}}",
        "{A: {msg_trace: {sampling: 50}}}",
        '{A: {jetstream: {cluster_traffic: ""}}}',
        "{NAME: a, LIMITS: {max_conn: 1}, A: {users: [{user: $NAME}], limits: $LIMITS}}",
        "{A: {nkey: UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4}}",
        "{A: {users: [{user: a, password: b}], jetstream: enabled}}",
        "{A: {jetstream: {max_mem: 1M, max_file: 1G, max_streams: 5, max_consumers: 5}}}",
    ),
    "mappings": (
        "{foo: [{dest: a, weight: 60}, {dest: b, weight: 60}]}",
        "{foo: [{dest: a, weight: 60}, {dest: a, weight: 20}]}",
        '{foo: [{dest: a, weight: 60%}, {dest: b, weight: "40"}]}',
        "{foo: {dest: a, weight: 60}}",
        "{foo: [a, b]}",
    ),
    "jetstream": (
        "enabled",
        "disabled",
        "Enabled",
        '"true"',
        '{max_mem: "1G", max_file: 10TB}',
        '{max_mem: "1GB"}',
        '{max_mem: "12"}',
        '{max_mem: "", max_file: "-1G"}',
        '{meta_compact_size: "-2K"}',
        '{sync_interval: "always"}',
        "{store_dir: a}\nstore_dir: b",
    ),
    "tls": (
        "{cert_file: nope.pem, key_file: nope.key}",
        "{ca_file: nope.pem}",
        "{certs: [{cert_file: a, key_file: b}], cert_file: c, key_file: d}",
        '{handshake_first: auto, min_version: "1.3"}',
        '{min_version: "1.1"}',
        '{handshake_first: "on"}',
        '{handshake_first: "False"}',
        "{handshake_first: auto_fallback}",
        "{cipher_suites: [TLS_RSA_WITH_AES_128_CBC_SHA]}",
        "{cipher_suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_AES_128_GCM_SHA256]}",
        "{curve_preferences: [X]}",
        "{pinned_certs: [7f83b1657ff1fc53b92dc18148a1d65dfc2d4b1fa3d677284addd200126d9069]}",
    ),
    "system_account": ('""',),
    "cluster": (
        "{permissions: {}}",
        '{routes: ["://"]}',
        '{routes: ["nats://h:x"]}',
        '{routes: ["nats://u:p@h:1/x", "h"]}',
    ),
    "listen": (
        '"[x:5"',
        '"x]:5"',
        '"a:99999999999999999999"',
        '"a: 5"',
        '"a:+5"',
        '":"',
        '"a:b"',
        '":4222"',
        '"[::1]:4222"',
        "localhost:-1",
        "1.2.3.4",
        "localhost:4222",
    ),
    "lame_duck_duration": ('"10s"', '"30s"', '"1h30m"', '"45"', '"-1s"'),
    "lame_duck_grace_period": ('"-1s"', '"1s"'),
    "ping_interval": ('"1.5h"', '""', '"1"', '"1 s"', '"-2s"', '".5s"', '"1us"', '"1d"', '"1h2m3.5s"', '"1s2"'),
    "max_payload": ("2147483648", "99999999999999"),
    "max_control_line": ("99999999999",),
    "resolver": (
        "MEM",
        "memory",
        'URL("http://127.0.0.1:1/x")',
        "FULL",
        "{type: mem}",
        "{type: foo}",
        '{type: cache, dir: "store", allow_delete: true}',
        '{type: full, dir: "store", ttl: "1s"}',
        '{type: full, dir: "store", hard_delete: true}',
        '{type: full, dir: "store", allow_delete: true, interval: "2m", limit: 10, timeout: "3s"}',
    ),
    "leafnodes": (
        '{min_version: "2.7.0"}',
        "{min_version: 2.8.0}",
        '{remotes: [{url: "ws://[x"}]}',
        '{remotes: [{url: "nats://h:x"}]}',
        '{remotes: [{url: "%zz"}]}',
        '{remotes: [{urls: ["nats://a:b@[::1]:5/x", "://"]}]}',
        '{remotes: [{url: "nats://a b:1"}]}',
        "{authorization {user: a, users: [{user: b}]}}",
        "{authorization {users: [{user: a}, {user: a}]}}",
        '{remotes: [{url: "nats://h:1", nkey: SUAPM67TC4RHQLKBX55NIQXSMATZDOZK6FNEOSS36CAYA7F7TY66LP4BOM}]}',
    ),
    "server_tags": ('["a", "b"]', "single"),
    "server_name": ("x\nSERVER: {unused: true}", "$SERVER\nSERVER: x", "x\nunknown { a: 1 }\nport: x\nhost: 5"),
    "RIGHTS": ("{publish: foo}\nauthorization {users: [{user: a, permissions: $RIGHTS}]}",),
}
"""Top-level keys, and complete values to try with them."""
