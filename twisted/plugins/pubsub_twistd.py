"""The twistd plugins of pubsub. They are in a file of their own, because their imports would delay
the start of ``pubsub-server``."""

from twisted.application.reactors import Reactor
from twisted.application.service import ServiceMaker

pubsub = ServiceMaker(
    "pubsub", "pubsub.tap", "A NATS server: publish, subscribe, request and reply.", "pubsub"
)

pubsub_epoll = Reactor(
    "pubsub-epoll",
    "pubsub.transport.reactor",
    "epoll(7), with the compiled router's connections served once per turn.",
)

pubsub_kqueue = Reactor(
    "pubsub-kqueue",
    "pubsub.transport.kqueue",
    "kqueue(2), which reads the rest of a connection that was reset.",
)
