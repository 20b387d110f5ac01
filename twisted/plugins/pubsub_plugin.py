"""The built-in plugins of pubsub. This file only contains names, and imports none of their
modules."""

from pubsub.plugins import (
    LazyAuthenticatorPlugin,
    LazyEncryptionKeyPlugin,
    LazyMessageHookPlugin,
    LazyRouterBackend,
    LazySegmentArchivePlugin,
    LazyServerPartPlugin,
    LazySharedStoreBackend,
    LazyStoreBackend,
)

native = LazyRouterBackend("native", 10, "pubsub.router.native.backend:NativeBackend")
python = LazyRouterBackend("python", 0, "pubsub.router.python.backend:PythonBackend")


def _has_operator(options):
    return options.operator or options.trusted_keys


def _asks_service(options):
    # in operator mode, the JWT of an account can contain a callout
    return options.authorization.auth_callout or _has_operator(options)


def _maps_certificates(options):
    return any(tls and tls.verify_and_map for tls in (options.tls, options.leafnodes.tls))


# nats-server's order
callout = LazyAuthenticatorPlugin("callout", 5, "pubsub.auth.callout:CalloutPlugin", _asks_service)
jwt = LazyAuthenticatorPlugin("jwt", 10, "pubsub.auth.jwt.operator:OperatorPlugin", _has_operator)
nkeys = LazyAuthenticatorPlugin("nkeys", 20, "pubsub.auth.nkeys:NKeysPlugin")
tlsmap = LazyAuthenticatorPlugin(
    "tlsmap", 25, "pubsub.auth.tlsmap:TlsMapPlugin", _maps_certificates
)
oidc_issuers = LazyAuthenticatorPlugin(
    "oidc_issuers",
    27,
    "pubsub.auth.oidc.plugin:OidcPlugin",
    lambda options: options.authorization.oidc,
)
users = LazyAuthenticatorPlugin("users", 30, "pubsub.auth.users:UsersPlugin")
token = LazyAuthenticatorPlugin(
    "token", 40, "pubsub.auth.token:TokenPlugin", lambda options: options.authorization.token
)
userpass = LazyAuthenticatorPlugin(
    "userpass",
    50,
    "pubsub.auth.userpass:UserPassPlugin",
    lambda options: options.authorization.user,
)
anonymous = LazyAuthenticatorPlugin("anonymous", 100, "pubsub.auth.anonymous:AnonymousPlugin")

rate_limit = LazyMessageHookPlugin("rate_limit", "pubsub.hooks.limits:RateLimitPlugin")

files = LazyStoreBackend("file", "pubsub.jetstream.store.files.store:FileBackend")
memory = LazyStoreBackend("memory", "pubsub.jetstream.store.memory:MemoryBackend")
sqlite = LazyStoreBackend("sqlite", "pubsub.jetstream.store.sqlite.store:SqliteBackend")
postgresql = LazySharedStoreBackend(
    "postgresql", "pubsub.jetstream.store.postgresql.shared:PostgresqlBackend", "postgresql"
)

directory = LazySegmentArchivePlugin(
    "directory", "pubsub.jetstream.store.directory_archive:DirectoryArchivePlugin"
)
s3 = LazySegmentArchivePlugin("s3", "pubsub.jetstream.store.s3_archive:S3ArchivePlugin")

key_file = LazyEncryptionKeyPlugin("file", "pubsub.jetstream.store.key_file:KeyFilePlugin")

opentelemetry = LazyServerPartPlugin("opentelemetry", "pubsub.telemetry.part:OpenTelemetryPlugin")
streams = LazyServerPartPlugin("streams", "pubsub.declared.part:DeclaredStreamsPlugin")
stamp_sender = LazyServerPartPlugin("stamp_sender", "pubsub.stamps.part:SenderStampsPlugin")
http_gateway = LazyServerPartPlugin("http_gateway", "pubsub.http_gateway.part:HttpGatewayPlugin")
