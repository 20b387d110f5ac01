"""An embedded server with a port for each way to log in."""

from __future__ import annotations

import pytest

from pubsub.auth.oidc.provider import OidcProvider
from tests.auth.oidc import logins as oidc
from tests.auth.restrictions.logins import Site
from tests.auth.restrictions.ways import WAYS, Credentials, ServerError, connect
from tests.support.ports import free_port

WAY = {way.name: way for way in WAYS}


class Hub:
    """An embedded server with all ports."""

    serve_callout = Site.serve_callout

    def __init__(self, lab, config, **options):
        self.lab, self.callback = lab, lab.stack.callback
        self.ports = {n: free_port() for n in ("websocket", "http_gateway", "mqtt", "leafnodes")}
        blocks = {name: {"listen": f"127.0.0.1:{port}"} for name, port in self.ports.items()}
        blocks["websocket"]["no_tls"] = blocks["http_gateway"]["no_tls"] = True
        blocks["leafnodes"]["compression"] = "off"
        lab.start(config, jetstream=True, server_name="hub", **blocks, **options)
        self.ports["client"] = lab.server.port

    def connect(self, way, credentials):
        return connect(way, self.ports[way.port], credentials, self.lab.stack)

    def admits(self, way, credentials):
        if "auth_token" in credentials.fields and way.block in ("mqtt", "http_gateway"):
            credentials = Credentials({"jwt": credentials.fields["auth_token"]})
        try:
            self.connect(way, credentials)
        except ConnectionError, ServerError:
            return False
        return True


def with_oidc(lab):
    async def get(provider, reactor, url):
        return {"issuer": oidc.ISSUER, "jwks_uri": f"{oidc.ISSUER}/k", "keys": [oidc.public()]}

    lab.stack.enter_context(pytest.MonkeyPatch.context()).setattr(OidcProvider, "_get", get)
    return Hub(lab, oidc.config()), Credentials({"auth_token": oidc.token()})


def is_closed(peer):
    try:
        peer.received()
    except ConnectionError:
        return True
    return False
