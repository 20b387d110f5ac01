"""A fleet of Paho clients with persistent sessions, which loses its network and returns at once."""

import selectors
import time

from paho.mqtt.client import CallbackAPIVersion, Client

#: Seconds without any input after which the remaining devices have failed.
_SILENCE = 15
#: The devices that connect at a time before the outage.
_GROUP = 25


class _Device:
    """It subscribes to its commands and to the retained settings, and reports its state."""

    def __init__(self, fleet, number, port):
        self.fleet, self.port = fleet, port
        self.topic = f"{fleet}/{number}"
        self.missing, self.error = set(), None
        self.client = Client(CallbackAPIVersion.VERSION2, f"{fleet}-{number}", clean_session=False)
        self.client.will_set(f"{self.topic}/state", "offline", qos=1, retain=True)
        self.client.on_connect = self._connected
        self.client.on_disconnect = lambda *_: self._fail("disconnected")
        self.client.on_subscribe = self._subscribed
        self.client.on_publish = lambda *_: self.missing.discard("PUBACK")
        self.client.on_message = lambda _, __, got: self.missing.discard(got.payload.decode())

    def connect(self, *expected):
        self.missing, self.error = {"SUBACK", "PUBACK", *expected}, None
        self.client.connect("127.0.0.1", self.port)

    def _connected(self, client, _data, _flags, reason, _properties):
        if reason.is_failure:
            self._fail(str(reason))
        else:
            client.subscribe([(f"{self.topic}/command", 1), (f"{self.fleet}/settings", 0)])
            client.publish(f"{self.topic}/state", "online", qos=1, retain=True)

    def _subscribed(self, _client, _data, _id, reasons, _properties):
        self.missing.discard("SUBACK")
        if any(each.is_failure for each in reasons):
            self._fail("a subscription is refused")

    def _fail(self, error):
        self.error = self.error or error

    def outcome(self):
        return self.error or (f"no {', '.join(sorted(self.missing))}" if self.missing else None)


def _serve(fleet):
    """Run the clients until each has all that it expects. A thread for each would be too slow."""
    with selectors.DefaultSelector() as selector:
        for device in fleet:
            selector.register(device.client.socket(), selectors.EVENT_READ, device)
        while selector.get_map() and (events := selector.select(_SILENCE)):
            for key, _ in events:
                device = key.data
                device.client.loop_read()
                device.client.loop_write()
                if device.error or not device.missing:
                    selector.unregister(key.fd)


def _prepare(fleet, *expected):
    for device in fleet:
        device.connect(*expected)
    _serve(fleet)
    if errors := {device.outcome() for device in fleet} - {None}:
        raise RuntimeError(f"cannot prepare the work: {errors}")


def _send(office, topic, payload, *, retain=False):
    office.missing = {"PUBACK"}
    office.client.publish(topic, payload, qos=1, retain=retain)
    _serve([office])
    if office.outcome():
        raise RuntimeError(f"cannot prepare the work: {office.outcome()}")


def devices(job):
    """Return each device's error or None. Every tenth has missed a command, and has to get it."""
    name, ports = job["name"], job["mqtt"]
    office = _Device(name, "office", ports[0])
    _prepare([office])
    _send(office, f"{name}/settings", "settings", retain=True)
    time.sleep(1)
    fleet = [_Device(name, i, ports[i % len(ports)]) for i in range(job["count"])]
    for first in range(0, len(fleet), _GROUP):
        _prepare(fleet[first:][:_GROUP])
    for device in fleet:
        device.client.socket().close()
    time.sleep(1)
    for device in fleet[::10]:
        _send(office, f"{device.topic}/command", "command")
    for i, device in enumerate(fleet):
        device.connect("settings", *([] if i % 10 else ["command"]))
    _serve(fleet)
    return [device.outcome() for device in fleet]
