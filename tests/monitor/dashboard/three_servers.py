"""Three real servers with an application account and a system account."""

import json

from pubsub.testing.child import ChildServer
from tests.support.ports import free_port

CONFIG = """
http_port: -1, no_auth_user: ann, system_account: SYS, authorization { timeout: 60 }
P: "s3cr3t-pä55"
accounts {
  SHOP { jetstream: enabled, users: [ { user: ann, password: $P } ] }
  SYS { users: [ { user: sys, password: $P }
    { user: limited, password: $P, permissions { publish { deny: "$SYS.REQ.>" } } } ] }
}
"""


def start(stack, directory, jetstream=True, more=""):
    ports = {name: free_port() for name in "abc"}
    routes = json.dumps([f"nats://127.0.0.1:{port}" for port in ports.values()])
    servers = {}
    for name, port in ports.items():
        config = CONFIG + f"server_name: {name}, server_tags: [{name}]\n{more}\n"
        config += f'cluster {{ name: C, listen: "127.0.0.1:{port}", routes: {routes} }}'
        (directory / name).mkdir()
        server = ChildServer(directory / name, config, jetstream=jetstream, mqtt=jetstream)
        servers[name] = stack.enter_context(server)
    return servers
