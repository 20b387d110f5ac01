"""The servers and credentials of one side, from flags, variables and contexts of the nats CLI."""

from __future__ import annotations

import base64
import json
import os
import re
import ssl
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple
from urllib.parse import SplitResult, unquote, urlsplit

from pubsub.credentials.jwt import find_jwt, split_credentials
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import UsageError
from pubsub.runtime.text_files import read_file

__all__ = ["Endpoint", "connect_arguments", "find_endpoint", "find_endpoints"]


class Endpoint(NamedTuple):
    """The settings of one side. ``creds``, ``nkey``, ``ca``, ``cert`` and ``key`` are paths."""

    #: one or several, with commas between them
    url: str
    creds: str = ""
    nkey: str = ""
    ca: str = ""
    cert: str = ""
    key: str = ""
    domain: str = ""
    tls_first: bool = False
    user: str = ""
    password: str = ""
    token: str = ""
    jwt: str = ""
    seed: str = ""
    api_prefix: str = ""
    inbox_prefix: str = ""


_LOGIN = ("user", "password", "token", "creds", "nkey", "jwt", "seed")
_VARIABLES = ("context", "url", "ca", "cert", "key", *_LOGIN)
#: The fields that have other names in a context.
_IN_CONTEXT = {
    "domain": "jetstream_domain",
    "api_prefix": "jetstream_api_prefix",
    "jwt": "user_jwt",
    "seed": "user_seed",
}
#: The beginnings of values that only say where a secret is.
_REFERENCES = ("file://", "env://", "data:", "nsc://", "op://")


def find_endpoints(flags: Mapping[str, Any]) -> tuple[Endpoint, Endpoint]:
    """Return the source and the target. Flags override variables, which override a context.

    The defaults of the nats CLI apply only to a side that is not named, so that one system never
    receives the password of the other.

    :param flags: ``from_url``, ``to_context`` and so on.
    :raises UsageError: a side has no server, or its context is unusable.
    """
    endpoints, may_default = [], True
    for side in ("from", "to"):
        given = _given(flags, f"{side}_")
        has_defaults = may_default and not given.keys() & {"url", "context"}
        may_default &= not has_defaults
        endpoints.append(_endpoint(given, has_defaults, f"--{side} URL or --{side}-context NAME"))
    return endpoints[0], endpoints[1]


def find_endpoint(flags: Mapping[str, Any]) -> Endpoint:
    """The same for a command with one server, whose flags and variables have no side."""
    given = _given(flags, "")
    return _endpoint(given, not given.keys() & {"url", "context"}, "--server URL or --context NAME")


def _given(flags: Mapping[str, Any], prefix: str) -> dict[str, Any]:
    given = _variables(f"PUBSUB_{prefix}".rstrip("_"))
    for name in ("context", *Endpoint._fields):
        if value := flags.get(prefix + name):
            given[name] = value
    return given


def _endpoint(given: dict[str, Any], has_defaults: bool, usage: str) -> Endpoint:
    if has_defaults:
        given = _overridden({"context": _selected_context(), **_variables("NATS")}, given)
    if context := given.pop("context", ""):
        given = _overridden(_read_context(context), given)
    if "url" not in given:
        raise UsageError(f"add {usage}")
    return Endpoint(**given)


def _variables(prefix: str) -> dict[str, Any]:
    values = {name: os.environ.get(f"{prefix}_{name}".upper()) for name in _VARIABLES}
    return {name: value for name, value in values.items() if value}


def _overridden(below: dict[str, Any], above: dict[str, Any]) -> dict[str, Any]:
    """Merge settings. Another kind of login replaces the one below."""
    if any(name in above and name not in below for name in ("user", "creds", "nkey", "jwt")):
        below = {name: value for name, value in below.items() if name not in _LOGIN}
    elif "token" in above:
        # Keys stay, because an auth callout can require both a JWT and a token.
        below = {name: value for name, value in below.items() if name not in ("user", "password")}
    return below | above


def _cli_path(*names: str) -> str:
    home = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    return os.path.join(home, "nats", *names)


def _selected_context() -> str:
    with suppress(FileNotFoundError):
        return read_file(_cli_path("context.txt")).decode(errors="replace").strip()
    return ""


def _read_context(name: str) -> dict[str, Any]:
    is_path = os.sep in name or (name.endswith(".json") and os.path.isfile(name))
    path = name if is_path else _cli_path("context", f"{name}.json")
    try:
        saved = json.loads(read_file(path))
    except (OSError, ValueError, RecursionError) as error:
        raise UsageError(f"cannot read the context {name!r}: {error}") from None
    if not isinstance(saved, dict):
        raise UsageError(f"the context {name!r} is not a JSON object")
    for key in ("socks_proxy", "windows_cert_store"):
        if saved.get(key):
            raise UsageError(f"the context {name!r} has {key}, which this command does not support")
    if saved.get("nsc"):
        saved["creds"] = "nsc://"
    found = {"url": "nats://127.0.0.1:4222"}
    for field in Endpoint._fields:
        if value := saved.get(key := _IN_CONTEXT.get(field, field)):
            if not isinstance(value, bool if field == "tls_first" else str):
                raise UsageError(f"the context {name!r} has an invalid {key}")
            found[field] = saved[key]
    return found


def _path(text: str) -> str:
    return os.path.expanduser(os.path.expandvars(text.removeprefix("file://")))


def _read(reference: str) -> bytes:
    """Return the contents of a file, or of another of the ``_REFERENCES``."""
    if reference.startswith(("nsc://", "op://")):
        raise UsageError("this command runs neither nsc nor op: put the credentials into a file")
    if reference.startswith("env://"):
        if (name := reference.removeprefix("env://")) not in os.environ:
            raise UsageError(f"the environment variable {name} is not set")
        return os.fsencode(os.environ[name])
    if reference.startswith("data:"):
        try:
            return base64.b64decode(reference.split(";base64,")[1], validate=True)
        except IndexError, ValueError:
            raise UsageError("embedded credentials must be data:;base64,…") from None
    return read_file(_path(reference))


def _secret(value: str) -> str:
    is_reference = value.startswith(_REFERENCES)
    return _read(value).decode(errors="replace").rstrip("\r\n") if is_reference else value


def _key_pair(text: str) -> KeyPair:
    """Return the key of a seed, which may be one line among others, as in a ``.creds`` file."""
    found = re.search(r"(?m)^[ \t]*(S[A-Z2-7]{57,})[ \t\r]*$", text)
    return KeyPair(found[1] if found else text)


def _keys(endpoint: Endpoint) -> dict[str, Any]:
    if endpoint.nkey:
        return {"nkeys_seed_str": _key_pair(_read(endpoint.nkey).decode(errors="replace")).seed}
    if endpoint.creds:
        jwt, seed = split_credentials(_read(endpoint.creds))
    elif endpoint.jwt:
        jwt, seed = find_jwt(_secret(endpoint.jwt).encode()), _secret(endpoint.seed)
    else:
        return {}
    # A bearer JWT has no seed.
    key = _key_pair(seed) if seed or endpoint.creds else None
    return {
        "user_jwt_cb": jwt.encode,
        "signature_cb": lambda nonce: base64.b64encode(key.sign(nonce.encode()) if key else b""),
    }


def _password(endpoint: Endpoint, url: SplitResult) -> dict[str, Any]:
    user = unquote(url.username or "") or endpoint.user
    if url.password is not None:
        return {"user": user, "password": unquote(url.password)}
    if user and endpoint.password:
        return {"user": user, "password": _secret(endpoint.password)}
    return {"token": user or _secret(endpoint.token) or None}


def _tls(endpoint: Endpoint) -> dict[str, Any]:
    ca, cert, key = files = [*map(_path, (endpoint.ca, endpoint.cert, endpoint.key))]
    if not (any(files) or endpoint.tls_first):
        return {}
    try:
        authority = read_file(ca).decode("ascii", "ignore") if ca else None
        context = ssl.create_default_context(cadata=authority)
        # Accept what the nats CLI accepts: an intermediate as the authority, and certificates
        # without the extensions that Python requires.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if cert or key:
            context.load_cert_chain(cert, key or None)
    except (OSError, ValueError) as error:
        raise UsageError(f"cannot use {', '.join(filter(None, files))} for TLS: {error}") from None
    return {"tls": context, "tls_handshake_first": endpoint.tls_first}


def _urls(title: str, text: str) -> list[SplitResult]:
    with suppress(ValueError):
        texts = filter(None, map(str.strip, text.split(",")))
        urls = [urlsplit(each if "://" in each else f"nats://{each}") for each in texts]
        # With an @ after the host, a part of the password was taken for the host.
        if urls and all(u.hostname and u.port != 0 and "@" not in "".join(u[2:]) for u in urls):
            return urls
    raise UsageError(f"the URL of {title} is invalid; percent-encode / ? # and , in a password")


def connect_arguments(title: str, endpoint: Endpoint) -> list[tuple[str, dict[str, Any]]]:
    """Return the URL of each server, without credentials, and the options of nats-py for it.

    :raises UsageError: a URL or a file is invalid.
    """
    urls = _urls(title, endpoint.url)
    options = _keys(endpoint) | _tls(endpoint) | {"inbox_prefix": endpoint.inbox_prefix or "_INBOX"}
    # A server that is down must not make the next one receive the password in plain text.
    needs_tls = "tls" in options or any(url.scheme == "tls" for url in urls)
    found = []
    for url in urls:
        scheme = "tls" if needs_tls and url.scheme == "nats" else url.scheme
        bare = url._replace(scheme=scheme, netloc=url.netloc.rpartition("@")[2])
        found.append((bare.geturl(), options | _password(endpoint, url)))
    return found
