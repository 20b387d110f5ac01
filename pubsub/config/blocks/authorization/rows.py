"""The rows about authentication and permissions."""

from __future__ import annotations

from typing import Any

from pubsub.config.row import Flag, Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS", "permissions_rows", "user_rows"]


def _part(path: str, kind: K, description: str, *aliases: str, **keywords: Any) -> Option:
    """A row inside a value, without an attribute of Options of its own."""
    keywords.setdefault("attribute", None)
    keywords.setdefault("reloadable", not keywords.get("unsupported"))
    return Option(path, kind, description, aliases, **keywords)


def permissions_rows(
    path: str,
    *aliases: str,
    description: str = "What a user may publish and subscribe to",
    unsupported: str = "",
    attribute: str | None = None,
    grants: bool = True,
) -> tuple[Option, ...]:
    """The rows of a permissions block at ``path``.

    :param description: describes the block itself.
    :param attribute: see :class:`~pubsub.config.row.Option`.
    :param grants: whether the block can have grants.
    """

    def row(name: str, kind: K, description: str, *aliases: str) -> Option:
        return _part(f"{path}.{name}", kind, description, *aliases, unsupported=unsupported)

    return (
        _part(path, K.BLOCK, description, *aliases, attribute=attribute, unsupported=unsupported),
        row("publish", K.ANY, "Subjects, or allow and deny lists", "pub", "import"),
        row("publish.allow", K.STRINGS, "Allowed subjects; an empty list allows none"),
        row("publish.deny", K.STRINGS, "Denied subjects"),
        row("subscribe", K.ANY, "Subjects and queue groups, or allow and deny lists",
            "sub", "export"),
        row("subscribe.allow", K.STRINGS,
            'Allowed subscriptions, as "subject" or "subject queue"; an empty list allows none'),
        row("subscribe.deny", K.STRINGS, 'Denied subscriptions, as "subject" or "subject queue"'),
        row("allow_responses", K.ANY,
            "Allow answers to the reply subjects of received messages: true, or a block",
            "publish_allow_responses"),
        row("allow_responses.max", K.INTEGER,
            "Maximum number of answers to each request, 1 by default; negative for no limit",
            "max_msgs", "max_messages", "max_responses"),
        row("allow_responses.expires", K.STRICT_DURATION,
            'Time limit for answers, "2m" by default; negative for no limit',
            "expiration", "ttl"),
        *(_grant_rows(path) if grants else ()),
    )  # fmt: skip


def _grant_rows(path: str) -> list[Option]:
    rows = (
        ("streams", K.MAP, "A user's grants for streams, by name"),
        ("streams.*", K.BLOCK, "The grants for one stream"),
        (
            "streams.*.read",
            K.STRINGS,
            "Subjects that the user may get, and read with own consumers",
        ),
        ("streams.*.consume", K.STRINGS, "Shared consumers that the user may pull from"),
        ("buckets", K.MAP, "A user's grants for key-value buckets, by name"),
        ("buckets.*", K.BLOCK, "The grants for one bucket"),
        ("buckets.*.read", K.STRINGS, "Keys that the user may get, list and watch"),
        ("buckets.*.write", K.STRINGS, "Keys that the user may read, put, delete and purge"),
        ("objects", K.MAP, "A user's grants for object stores, by name: read or write"),
    )
    return [_part(f"{path}.{name}", kind, text, own=True) for name, kind, text in rows]


def user_rows(path: str) -> tuple[Option, ...]:
    """The rows of the users in a list at ``path``."""

    def row(name: str, kind: K, description: str, *aliases: str, **keywords: Any) -> Option:
        return _part(f"{path}.{name}", kind, description, *aliases, **keywords)

    return (
        row("user", K.STRING, "Name of a user", "username"),
        row("password", K.STRING, "Password of a user, may be a bcrypt or argon2 hash", "pass",
            secret=True),
        row("nkey", K.STRING, "Public key of a user, in place of a name and password"),
        *permissions_rows(f"{path}.permissions", "permission", "authorization"),
        row("allowed_connection_types", K.STRINGS,
            "STANDARD, WEBSOCKET, LEAFNODE, LEAFNODE_WS, MQTT, MQTT_WS, IN_PROCESS; any by default",
            "connection_types", "clients", since="2.2"),
        row("proxy_required", K.BOOL, "Accept this user only through a trusted proxy", since="2.12",
            default=False),
    )  # fmt: skip


_AUTHORIZATION = (
    Option("authorization", K.BLOCK, "Authentication of clients", reloadable=True),
    Option(
        "authorization.user",
        K.STRING,
        "User required for connections",
        aliases=("username",),
        reloadable=True,
        flag=Flag(("user",), "<user>", "Authorization"),
    ),
    Option(
        "authorization.password",
        K.STRING,
        "Password required for connections, may be bcrypted",
        aliases=("pass",),
        reloadable=True,
        secret=True,
        flag=Flag(("pass",), "<password>", "Authorization", "Password required for connections"),
    ),
    Option(
        "authorization.token",
        K.STRING,
        "Authorization token required for connections",
        reloadable=True,
        secret=True,
        flag=Flag(("auth",), "<token>", "Authorization"),
    ),
    Option(
        "authorization.timeout",
        K.SECONDS,
        "Time limit for CONNECT; the default with TLS is one second more than tls.timeout",
        unit="seconds",
        zero_is_default=True,
        reloadable=True,
    ),
    Option(
        "authorization.plugin",
        K.STRING,
        "Name of an authenticator plugin",
        own=True,
        reloadable=True,
    ),
    Option(
        "authorization.options",
        K.ANY,
        "Options of the authenticator plugin",
        own=True,
        reloadable=True,
        secret=True,
    ),
    Option(
        "authorization.plugins",
        K.LIST,
        "Several authenticator plugins, called in this order: names or blocks",
        own=True,
        reloadable=True,
    ),
    _part("authorization.plugins.plugin", K.STRING, "Name of a plugin", "name"),
    _part("authorization.plugins.options", K.ANY, "Options of the plugin", secret=True),
    Option(
        "authorization.users",
        K.LIST,
        "List of users",
        reloadable=True,
        attribute=".users",
    ),
    *user_rows("authorization.users"),
    *permissions_rows(
        "authorization.default_permissions",
        "default_permission",
        "permissions",
        description="Permissions of the global account's clients that have none of their own",
        attribute="default_permissions",
    ),
    Option(
        "authorization.proxy_required",
        K.BOOL,
        "Accept clients only through a trusted proxy",
        since="2.12",
        go_name="ProxyRequired",
    ),
)

_CALLOUT = (
    Option(
        "authorization.auth_callout",
        K.BLOCK,
        "Let a service authenticate clients",
        aliases=("auth_hook",),
        since="2.10",
        attribute="auth_callout",
        go_name="AuthCallout",
    ),
    _part("authorization.auth_callout.issuer", K.STRING,
          "Public key of the account that signs answers",
          reloadable=False),
    _part("authorization.auth_callout.account", K.STRING, "Account of the service", "acc",
          default="$G", reloadable=False),
    _part("authorization.auth_callout.auth_users", K.STRING_LIST,
          "Names or keys of users that the service does not authenticate, such as its own", "users",
          reloadable=False),
    _part("authorization.auth_callout.xkey", K.STRING,
          "Public curve key of the service, to encrypt requests", "key", reloadable=False),
    _part("authorization.auth_callout.allowed_accounts", K.STRING_LIST,
          "Accounts that the service authenticates; all by default", since="2.12",
          reloadable=False),
)  # fmt: skip

_OTHERS = (
    Option(
        "no_auth_user",
        K.STRING,
        "The user of clients that send no credentials",
        since="2.2",
        go_name="NoAuthUser",
    ),
    Option("proxies", K.BLOCK, "Proxies in front of the server", since="2.12"),
    Option(
        "proxies.trusted",
        K.LIST,
        "Trusted proxies",
        reloadable=True,
        attribute=".trusted_proxies",
    ),
    _part("proxies.trusted.key", K.STRING, "Public key of a proxy", "public_key"),
)

ROWS = (*_AUTHORIZATION, *_CALLOUT, *_OTHERS)
