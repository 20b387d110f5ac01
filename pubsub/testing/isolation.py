"""Rewrites a production configuration, so that a test uses none of its ports, stores and peers.

The result is one file without includes and variables, which nats-server reads, too.
"""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Callable
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

from pubsub.config.parser import parse, parse_file
from pubsub.config.table import children
from pubsub.config.tokens import Token
from pubsub.config.values import invalid
from pubsub.config.written import read_entries
from pubsub.errors import ConfigError
from pubsub.runtime.text_files import read_file
from pubsub.testing.stores import is_shared

__all__ = ["as_text", "isolate", "read_config"]

_Block = dict[str, Any]

_ADDRESS = "listen host port advertise"
#: The options that a test server does not get, by their block.
_REMOVED = {
    "": "listen host port client_advertise proxy_protocol gateway workers store_dir pid_file "
    "ports_file_dir log_file syslog remote_syslog",
    "cluster": f"{_ADDRESS} name routes authorization tls",
    "leafnodes": "remotes",
    "mqtt": "proxy_protocol",
    "jetstream": "store_dir backend_options archive key_source tpm unique_tag",
}
_LISTENERS = ("websocket", "mqtt", "http_gateway", "leafnodes")
#: The options that name files which the server only reads.
_INPUTS = ("cert_file", "key_file", "ca_file", "jwks_file", "operator")
#: The blocks whose keys are names, among which variables can be defined.
_NAMED = ("accounts", "streams", "buckets", "consumers")
#: This precedes the name in the placeholder of a variable.
_UNSET = "(unset variable) "
_ESCAPES = {code: f"\\x{code:02x}" for code in (*range(32), *b'"\\')}


class _Environment(dict[str, str]):
    """Gives each unset variable a placeholder, since the test may not need its option."""

    def __contains__(self, name: object) -> bool:
        return True

    def __missing__(self, name: str) -> str:
        return f'"{_UNSET}{name.translate(_ESCAPES)}"'


def _find_unset(token: Token) -> Token | None:
    value = token.value
    if isinstance(value, (dict, list)):
        inner = value.values() if isinstance(value, dict) else value
        return next(filter(None, map(_find_unset, inner)), None)
    return token if isinstance(value, str) and value.startswith(_UNSET) else None


def _drop_unset(entries: dict[str, Token], option: str) -> None:
    """Remove the options with unset variables, if a test replaces them; others are an error."""
    replaced = [*_REMOVED.get(option, "").split(), *["advertise"] * (option in _LISTENERS)]
    for key, token in [*entries.items()]:
        if (unset := _find_unset(token)) is None:
            continue
        row = children(option).get(key.lower())
        if row is not None and row.path == "server_name":
            # Other options, such as a cluster's, require a name.
            token.value = "test"
        elif token.used_variable if row is None else row.name in replaced:
            del entries[key]
        elif row is not None and not option and isinstance(token.value, dict):
            _drop_unset(token.value, row.path)
        else:
            name = str(unset.value).removeprefix(_UNSET)
            raise invalid(f"the variable ${name} is not set, and the test server needs it", unset)


def read_config(path: Path, text: str | None = None) -> _Block:
    """Return the values of a file, or of a text in its place. The top two levels have no aliases.

    :raises pubsub.errors.ConfigError: it is invalid; the position is in the original files.
    """
    environ = _Environment(os.environ)
    if text is None:
        entries = parse_file(str(path), read_file, environ)
    else:
        entries = parse(text, str(path), read_file=read_file, environ=environ)
    _drop_unset(entries, "")
    config: _Block = _value(Token(entries), "", path.parent)
    read_entries(str(path), entries)
    return config


def _value(token: Token, option: str, base: Path) -> Any:
    value, name = token.value, option.rpartition(".")[2]
    if isinstance(value, list):
        return [_value(each, option, base) for each in value]
    if isinstance(value, str) and (name in _INPUTS or option == "resolver.dir"):
        exists = os.path.isdir if name == "dir" else os.path.isfile
        places = (Path(value), base / value, Path(token.file).parent / value)
        return next((str(each.absolute()) for each in places if exists(each)), value)
    if not isinstance(value, dict):
        return value
    rows, block = children(option), {}
    for key, inner in value.items():
        if (row := rows.get(key.lower())) is not None:
            block[key if "." in option else row.name] = _value(inner, row.path, base)
        elif not (inner.used_variable and _is_only_variable(key, option)):
            block[key] = _value(inner, f"{option}.{'*' if name in _NAMED or rows else key}", base)
    return block


def _is_only_variable(key: str, option: str) -> bool:
    """Whether a variable without a row in the table of options means nothing in its block."""
    *outer, name = option.lower().split(".")
    if name in _NAMED or children(option).keys() - {"*"}:
        return True
    if name != "metadata" and {"streams", "buckets"} & {*outer}:
        from pubsub.jetstream.declarations import is_field

        return not is_field(key)
    return False


def isolate(config: _Block, directory: Path, size: int, port: Callable[[str], int]) -> None:
    """Change the result of :func:`read_config`. Flags have to add the client port and the store.

    :param directory: that of the test server.
    :param size: the number of servers in the test.
    :param port: returns the port for a listener, always the same.
    :raises pubsub.errors.ConfigError: the configuration cannot work without another system.
    """
    _replace_remote_jetstream(config)
    for name, options in _REMOVED.items():
        _remove(_block(config, name) if name else config, options)
    # A test cluster reads the monitoring pages on a port of its own.
    monitoring = "http https http_port https_port http_users http_base_path"
    _remove(config, "cluster" if size == 1 else monitoring)
    for name in ("http", "https", "prof"):
        if _remove(config, f"{name} {name}_port"):
            config[f"{name}_port"] = port(name)
    for name in _LISTENERS:
        block = _block(config, name)
        listens = block.get("listen") or block.get("port")
        _remove(block, _ADDRESS)
        if listens:
            block["listen"] = f"127.0.0.1:{port(name)}"
    backend = _block(config, "jetstream").get("backend", "file")
    if is_shared(backend) or (backend, sys.platform) == ("sqlite", "win32"):
        _remove(_block(config, "jetstream"), "backend")
    if "parts" in config:
        config["parts"] = [
            part
            for part in _listed(config["parts"])
            if (part.get("plugin") if isinstance(part, dict) else part) != "opentelemetry"
        ]
    # Both can be active by default: they ask responders, and write to the current directory.
    config.update(ocsp=False, ocsp_cache=False)
    _copy_resolver(config, directory / "jwt")
    _limit_replicas(config, size)


def _block(config: _Block, name: str) -> _Block:
    value = config.get(name)
    return value if isinstance(value, dict) else {}


def _listed(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _remove(block: _Block, names: str) -> bool:
    """Remove options; return whether one of them was set."""
    values = [block.pop(name, None) for name in names.split()]
    return any(values)


def _replace_remote_jetstream(config: _Block) -> None:
    """Let the test server store what the production's server leaves to its peers."""
    if _block(config, "leafnodes").get("remotes"):
        # These may name the JetStream of a hub.
        _remove(config, "default_js_domain")
        _remove(_block(config, "mqtt"), "js_domain")
    has_peers = config.keys() & {"leafnodes", "cluster", "gateway"}
    if has_peers and config.keys() & {"mqtt", "streams", "buckets"}:
        config.setdefault("jetstream", {})


def _copy_resolver(config: _Block, own: Path) -> None:
    # Without a resolver, the server would ask the account server in the operator's JWT.
    resolver = config.get("resolver", "URL" if config.get("operator") else "")
    if isinstance(resolver, str) and "URL" in resolver.upper():
        raise ConfigError(
            "a test server must not ask the production's account server: write a file that "
            "includes this one, and then sets resolver: MEMORY and resolver_preload"
        )
    if isinstance(resolver, dict) and resolver.get("dir"):
        if os.path.isdir(resolver["dir"]) and not own.exists():
            own.mkdir()
            for path in Path(resolver["dir"]).glob("*.jwt"):
                shutil.copyfile(path, own / path.name)
        resolver["dir"] = str(own.absolute())


def _limit_replicas(config: _Block, size: int) -> None:
    def limit(entry: _Block) -> None:
        for key, value in [*entry.items()]:
            if key.lower() == "placement":
                del entry[key]
            elif key.lower().endswith("replicas") and isinstance(value, int):
                entry[key] = min(value, size)
            elif key.lower() in ("streams", "buckets", "consumers", "accounts"):
                for named in _block(entry, key).values():
                    for each in _listed(named):
                        limit(each if isinstance(each, dict) else {})

    limit(config)
    limit(_block(config, "mqtt"))


def as_text(block: _Block, indent: str = "") -> str:
    """Write values in the configuration language."""
    return "".join(f"{indent}{_key(key)}: {_text(each, indent)}\n" for key, each in block.items())


def _key(key: str) -> str:
    # Keys have no escapes.
    return next((f"{quote}{key}{quote}" for quote in "\"'" if quote not in key), key)


def _text(value: object, indent: str) -> str:
    if isinstance(value, dict):
        return f"{{\n{as_text(value, indent + '  ')}{indent}}}"
    if isinstance(value, list):
        items = "".join(f"{indent}  {_text(each, indent + '  ')}\n" for each in value)
        return f"[\n{items}{indent}]"
    if isinstance(value, str):
        return f'"{value.translate(_ESCAPES)}"'
    if isinstance(value, datetime):
        return f"{value:%Y-%m-%dT%H:%M:%SZ}"
    if isinstance(value, float):
        # The language has no exponents.
        return f"{value:.1f}" if value.is_integer() else f"{Decimal(repr(value)):f}"
    return str(value).lower()
