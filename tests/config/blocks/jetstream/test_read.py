"""The ``jetstream`` block, that of accounts, and their flags."""

from __future__ import annotations

import pytest

from pubsub.cluster.leafnodes.domains import jetstream_side
from pubsub.config.blocks.jetstream.options import ArchiveOptions, KeySourceOptions
from pubsub.config.build import configure
from pubsub.config.flags import parse_command_line
from pubsub.config.options import JetStreamOptions, Options
from pubsub.errors import ConfigError, UnsupportedOption
from pubsub.values.jetstream import JetStreamLimits


def _jetstream(text: str) -> JetStreamOptions:
    return configure(text=text).options.jetstream


@pytest.mark.parametrize("text", ["jetstream: true", "jetstream: enabled", "jetstream {}"])
def test_jetstream_may_be_enabled(text: str) -> None:
    assert _jetstream(text) == JetStreamOptions(enabled=True)


@pytest.mark.parametrize("text", ["", "jetstream: false", "jetstream { enabled: false }"])
def test_jetstream_is_disabled_by_default(text: str) -> None:
    assert not _jetstream(text).enabled


def test_all_jetstream_options_are_read() -> None:
    text = """
    jetstream {
        store_dir: /data, max_mem: 1K, max_file: 1G, domain: hub, strict: false, sync: 10s
        limits {
            max_ack_pending: 5, duplicate_window: "1m", default_max_consumers: 7
            batch {
                max_inflight_per_stream: 8, max_inflight_total: 9, max_msgs: 10, timeout: "2s"
            }
        }
    }"""
    assert _jetstream(text) == JetStreamOptions(
        enabled=True,
        store_dir="/data",
        sync_interval=10.0,
        strict=False,
        max_memory_store=1000,
        max_file_store=1000**3,
        domain="hub",
        max_ack_pending=5,
        duplicate_window=60.0,
        default_max_consumers=7,
        max_batch_inflight_per_stream=8,
        max_batch_inflight_total=9,
        max_batch_size=10,
        max_batch_timeout=2.0,
    )


@pytest.mark.parametrize(
    ("name", "cipher"), [("chacha", "chachapoly"), ("ChaChaPoly", "chachapoly"), ("AES", "aes")]
)
def test_encryption_is_read(name: str, cipher: str) -> None:
    found = _jetstream(f"jetstream {{ ek: key1, prev_ek: key2, cipher: {name} }}")
    assert (found.encryption_key, found.prev_encryption_key) == ("key1", "key2")
    assert found.cipher == cipher
    assert "key1" not in repr(found)


def test_archive_is_read() -> None:
    text = "jetstream { archive { options { path: /cold }, keep: 1G } }"
    archive = ArchiveOptions("directory", {"path": "/cold"}, 1000**3)
    assert _jetstream(text).archive == archive
    assert _jetstream("jetstream {}").archive is None
    assert _jetstream("jetstream { archive { plugin: s3 } }").archive == ArchiveOptions("s3")


def test_source_of_keys_replaces_the_key() -> None:
    found = _jetstream("jetstream { key_source { options { path: /key } } }").key_source
    assert found == KeySourceOptions("file", {"path": "/key"})
    with pytest.raises(ConfigError, match="cannot be combined"):
        _jetstream("jetstream { key: x, key_source {} }")


@pytest.mark.parametrize("text", ["/cold", "{ options: /cold }", "{ path: /cold }"])
def test_archive_without_a_block_of_options_is_refused(text: str) -> None:
    with pytest.raises(ConfigError):
        _jetstream(f"jetstream {{ archive: {text} }}")


def test_unknown_cipher_is_refused_in_the_words_of_nats_server() -> None:
    with pytest.raises(ConfigError, match='Unknown cipher type: "des"'):
        _jetstream("jetstream { cipher: des }")


@pytest.mark.parametrize("text", ["2.9", '"2.9"'])
def test_version_for_backups_may_be_a_number(text: str) -> None:
    assert _jetstream(f"jetstream {{ backup_format: {text} }}").backup_format == "2.9"
    assert _jetstream("jetstream {}").backup_format == "2.15"


def test_unknown_version_for_backups_is_an_error_with_its_place() -> None:
    text = "jetstream {\n  backup_format: 2.10\n}"
    with pytest.raises(ConfigError, match=r"f:2:\d+: backup_format must be '2\.15' or '2\.9'"):
        configure(text=text, path="f")


def test_an_acknowledgement_means_on_disk_unless_an_interval_is_given() -> None:
    assert _jetstream("jetstream {}").sync_interval == 0.0
    assert _jetstream("jetstream { sync_interval: always }").sync_interval == 0.0
    assert _jetstream('jetstream { sync_interval: "2m" }').sync_interval == 120.0


@pytest.mark.parametrize(
    "text",
    [
        "jetstream: 5",
        "jetstream { domain: API }",
        "jetstream { zork: 1 }",
        'jetstream { election_timeout: "999ms" }',
        'jetstream { election_timeout: "0" }',
        'jetstream { election_timeout: "-5s" }',
        "jetstream { election_timeout: 5 }",
        "jetstream { limits: 1 }",
        "jetstream { limits { batch: 1 } }",
    ],
)
def test_invalid_blocks_are_refused(text: str) -> None:
    with pytest.raises(ConfigError):
        _jetstream(text)


def test_key_in_a_tpm_is_not_supported() -> None:
    with pytest.raises(UnsupportedOption):
        _jetstream("jetstream { tpm { keys_file: x } }")


def _flags(*words: str, text: str = "") -> Options:
    argv = ["-c", "file", *words] if text else words
    options = parse_command_line(argv, {}, lambda path: text.encode()).options
    assert options is not None
    return options


def test_flags_switch_it_on_and_say_where() -> None:
    assert _flags("-js", "-sd", "/x").jetstream == JetStreamOptions(enabled=True, store_dir="/x")
    both = _flags("--store_dir=/x", text="jetstream { store_dir: /y, domain: d }").jetstream
    assert (both.enabled, both.store_dir, both.domain) == (True, "/x", "d")
    switched = _flags("-js", text="jetstream { enabled: false, domain: d }").jetstream
    assert (switched.enabled, switched.domain) == (True, "d")


def test_accounts_have_limits() -> None:
    text = """
    accounts {
        A { jetstream { max_mem: 1K, max_store: 2K, max_streams: 3, disk_max_stream_bytes: 4K } }
        B { jetstream: enabled }
        C {}
    }"""
    limits = [account.jetstream for account in configure(text=text).options.accounts]
    assert limits == [
        JetStreamLimits(
            max_memory=1000, max_storage=2000, max_streams=3, storage_max_stream_bytes=4000
        ),
        JetStreamLimits(),
        None,
    ]


def test_the_options_of_placement_are_read() -> None:
    text = 'jetstream { unique_tag: " AZ: ", limits { max_ha_assets: 7 } }'
    options = configure(text=text).options.jetstream
    assert (options.unique_tag, options.max_ha_assets) == ("az:", 7)


def test_only_a_server_without_its_own_jetstream_may_extend_that_of_its_hub() -> None:
    for fields, extends in (("WILL_EXTEND, enabled: false", True), ("no_extend", False)):
        options = configure(text=f"jetstream {{ extension_hint: {fields} }}").options
        assert jetstream_side(options).will_extend == extends
    with pytest.raises(ConfigError, match="Give it a domain of its own"):
        configure(text="jetstream { extension_hint: will_extend }")
    with pytest.raises(ConfigError, match="no_extend"):
        configure(text="jetstream { extension_hint: maybe }")


@pytest.mark.parametrize(
    ("around", "option"),
    [
        ("jetstream { %s }", "max_outstanding_catchup: 64MB"),
        ("jetstream { %s }", "meta_compact: 1000"),
        ("jetstream { %s }", "meta_compact_size: 8MB"),
        ("jetstream { %s }", "meta_compact_sync: true"),
        ("accounts { A { jetstream { %s } } }", "cluster_traffic: owner"),
        ("jetstream { %s }", "max_buffered_msgs: 5"),
        ("mqtt { %s }", "consumer_replicas: 1"),
        ("%s", "prof_block_rate: 1"),
    ],
)
def test_option_that_only_tunes_nats_server_is_reported(around: str, option: str) -> None:
    name = option.partition(":")[0]
    (warning,) = configure(text=around % option).warnings
    assert f"{name} has no effect" in warning
    tested = parse_command_line(
        ["-t", "-c", "f"], read_file=lambda _: (around % option).encode(), environ={}
    )
    assert f"{name} has no effect" in tested.text
    with pytest.raises(ConfigError, match=name):
        configure(text=around % f"{name}: []")
