"""Three real servers with an application account and a system account."""

from pubsub.testing.child import OWN_COMMAND
from tests.support.servers import Processes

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
    site = stack.enter_context(Processes(directory))
    for name in "abc":
        config = CONFIG, f"server_tags: [{name}]", more, site.cluster(name, "abc")
        site.start(name, OWN_COMMAND, *config, jetstream=jetstream, mqtt=jetstream)
    return site.servers
