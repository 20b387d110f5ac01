"""A server whose users log in, and may each use only their own cart."""

from __future__ import annotations

from contextlib import closing

import nats
import pytest
from nats.errors import Error

from tests.http_gateway.caller import GATEWAY
from tests.monitor.dashboard.page import Application
from tests.mqtt.device import Device

CONFIG = (
    GATEWAY
    + """
websocket { listen: "127.0.0.1:-1", no_tls: true }
mqtt { listen: "127.0.0.1:-1", js_api_timeout: 30s }
OWN: { carts { write: "{{name()}}.>" } }
authorization {
  timeout: 60
  default_permissions { buckets: $OWN }
  users: [
    { user: admin, password: secret, permissions {} }
    { user: ann, password: secret }, { user: "ann.x", password: secret }
    { user: wide, password: secret, permissions { buckets: $OWN, publish: ">", subscribe: ">" } }
  ]
  # more
}
"""
)


class Shop:
    """A server with the carts of ann and bob."""

    def __init__(self, lab):
        self.lab = lab

    def start(self, config=CONFIG, login=None, **options):
        self.lab.start(config, jetstream=True, **options)
        self.admin = admin = self.app(**login or {"user": "admin", "password": "secret"})
        carts = admin(admin.js.create_key_value(bucket="carts", direct=True))
        for name in ("bob", "ann"):
            admin(carts.put(f"{name}.1", name.encode()))
        return self.lab

    def app(self, url="", **login):
        app = Application(url or self.lab.server.url, allow_reconnect=False, **login)
        return self.lab.stack.enter_context(closing(app))

    def refuses(self, **login):
        with pytest.raises(Error, match="Authorization Violation"):
            self.admin(nats.connect(self.lab.server.url, allow_reconnect=False, **login))

    def device(self, user, client_id="", **fields):
        port = int(self.lab.server.mqtt_url.rpartition(":")[2])
        device = self.lab.stack.enter_context(closing(Device(port, 5)))
        return device.connect(client_id, user=user, password="secret", **fields)
