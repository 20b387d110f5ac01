"""The name by which nats.conf finds the authenticator."""

from pubsub.plugins import LazyAuthenticatorPlugin

django = LazyAuthenticatorPlugin("django", 50, "shop.authenticator:DjangoPlugin")
