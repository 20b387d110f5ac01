"""OCSP: responses for this server's certificates, and checks of those of others.

Does nothing, and imports nothing, unless a certificate requires stapling, or ``ocsp`` or
``ocsp_peer`` is configured.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import CancelledError, Deferred, ensureDeferred, succeed
from twisted.internet.threads import deferToThreadPool
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.errors import PubSubError
from pubsub.parts.part import ServerPart
from pubsub.process.outcome import StartInterrupted
from pubsub.values.places import concerning

if TYPE_CHECKING:
    from cryptography import x509
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.client.context import ClientContext
    from pubsub.config.options import TlsOptions
    from pubsub.ocsp.peers import PeerChecks, Report
    from pubsub.ocsp.staples import Staple, StapledCertificate
    from pubsub.part_interfaces import Reload
    from pubsub.transport.certificates import LoadedCertificate
    from pubsub.transport.tls import ServerTls

__all__ = ["Ocsp"]

#: the directory of nats-server for these files in ``store_dir``
_DIRECTORY = "ocsp"
#: seconds until the next attempt to obtain a response for a new certificate
_PAUSE = 120.0
#: the blocks of the listeners for other servers, by the kind of connection
_LINK_BLOCKS = {"Router": "cluster", "Gateway": "gateway"}


class Ocsp(ServerPart):
    """``ocsp``, ``ocsp_cache`` and ``tls { ocsp_peer }``.

    :param context: of the server's clients.
    :param clients: returns the TLS of the listeners for clients, by the path of its block.
    :param leafs: returns that of the listener for leaf nodes.
    :param links: returns those of the listeners for other servers, by the kind of connection.
    :param report: publishes events about refused certificates.
    :param shutdown: stops the server after the revocation of its certificate.
    """

    name = "ocsp"
    _log = Logger()

    def __init__(
        self,
        reactor: Any,
        context: ClientContext,
        clients: Callable[[], Mapping[tuple[str, ...], ServerTls | None]],
        leafs: Callable[[], ServerTls | None],
        links: Callable[[], Mapping[str, ServerTls | None]],
        report: Report,
        shutdown: Callable[[], object],
    ) -> None:
        self._reactor = reactor
        self._context = context
        self._clients = clients
        self._leafs = leafs
        self._links = links
        self._report = report
        self._shutdown = shutdown
        #: by the fingerprint of the certificate
        self._staples: dict[bytes, Staple] = {}
        self._checks: PeerChecks | None = None
        self._save: IDelayedCall | None = None
        #: obtains responses for new certificates
        self._stapling: Deferred[None] = succeed(None)
        self._retry: IDelayedCall | None = None

    def figures(self) -> Mapping[str, Any]:
        """Return ``ocsp_peer_cache`` of ``/varz``, which is empty without a cache."""
        return self._checks.cache.figures() if self._checks is not None else {}

    # start, reload and end

    def open(self) -> Deferred[None]:
        """Prepare the checks, and obtain the responses for the certificates of this server.

        :raises OcspError: in the Deferred: there is no response for a certificate that needs one.
        """
        self._prepare_checks()
        self._stapling = ensureDeferred(self._staple())
        return self._stapling.addErrback(_stopped)

    def apply(self, reload: Reload, prepared: None) -> None:
        """Use the new options and certificates, after all parts have loaded theirs."""
        reload.afterwards.append(self._reload)

    def _reload(self) -> None:
        self._prepare_checks()
        self._stop_stapling()
        self._restart()

    def _restart(self) -> None:
        self._stapling = ensureDeferred(self._staple())
        self._stapling.addErrback(self._not_restarted)

    def _not_restarted(self, failure: Failure) -> None:
        """Log why there is no response for a new certificate, as nats-server does, and try again
        later."""
        if failure.check(CancelledError) is None:
            failure.trap(PubSubError)
            self._log.warn("Can't restart OCSP features: {error}", error=failure.value)
            self._retry = self._reactor.callLater(_PAUSE, self._restart)

    def _stop_stapling(self) -> None:
        """Stop requests for new certificates."""
        self._stapling.cancel()
        if self._retry is not None and self._retry.active():
            self._retry.cancel()

    def close(self) -> None:
        """Stop renewing responses, and save the cache."""
        self._stop_stapling()
        for staple in self._staples.values():
            staple.stop()
        self._stop_checks()

    # stapling

    def check_issuers(self) -> None:
        """Check that each certificate that needs a response has its issuer, without a request.

        :raises pubsub.errors.PubSubError: one has not; the error has the path of its block.
        """
        listeners = [*self._clients().items()]
        listeners += [((_LINK_BLOCKS[kind], "tls"), tls) for kind, tls in self._links().items()]
        for path, tls in listeners:
            if tls is not None:
                with concerning(*path):
                    for loaded in filter(self._needs_response, tls.certificates):
                        _check_issuer(loaded, tls.options.ca_file)

    def _needs_response(self, loaded: LoadedCertificate) -> bool:
        from pubsub.transport.certificates import must_staple

        mode = self._context.options.ocsp.mode
        return mode == "always" or (mode != "never" and must_staple(loaded.certificate))

    def _subjects(self, kind: str, tls: ServerTls) -> Iterator[tuple[bytes, StapledCertificate]]:
        """Return the certificates of a listener that need a response, and their fingerprints."""
        from pubsub.transport.certificates import must_staple

        options = self._context.options.ocsp
        for loaded in tls.certificates:
            if options.mode == "never" and must_staple(loaded.certificate):
                text = "Certificate at {where!r} has MustStaple but OCSP is disabled"
                self._log.warn(text, where=loaded.cert_file)
            if not self._needs_response(loaded):
                continue
            # imported here, because few servers need it
            from pubsub.ocsp.responses import fingerprint
            from pubsub.ocsp.staples import StapledCertificate, find_issuer

            issuer = find_issuer(loaded, tls.options.ca_file)
            must_be_good = options.mode != "auto"
            yield (
                fingerprint(loaded.certificate),
                StapledCertificate(kind, loaded, issuer, options.urls, must_be_good),
            )

    async def _staple(self) -> None:
        """Obtain the responses for new certificates, and send all responses to those that connect.

        :raises OcspError: there is none for one of them.
        """
        subjects: dict[bytes, StapledCertificate] = {}
        listeners = [*self._links().items(), *(("Client", tls) for tls in self._clients().values())]
        for kind, tls in listeners:
            found = dict(self._subjects(kind, tls)) if tls is not None else {}
            if tls is not None and found:
                tls.staple(self._response_for)
                subjects |= found
        for key, staple in list(self._staples.items()):
            if subjects.get(key) != staple.subject:
                staple.stop()
                del self._staples[key]
        if not subjects:
            return
        # imported here, because few servers need it
        from pubsub.ocsp.responders import ResponderClient
        from pubsub.ocsp.staples import Staple

        context, client = self._context, ResponderClient(self._reactor)
        store = context.options.jetstream.store_dir
        directory = Path(store) / _DIRECTORY if store else None
        for key in subjects.keys() - self._staples.keys():
            staple = Staple(
                subjects[key],
                client,
                self._reactor,
                context.wall,
                directory,
                self._shutdown,
                lambda: context.options.ocsp.allowed_clockskew,
                self._in_thread,
            )
            await staple.start()
            self._staples[key] = staple
            self._log.info("OCSP Stapling enabled for {kind} connections", kind=subjects[key].kind)

    def _response_for(self, certificate: x509.Certificate) -> bytes:
        from pubsub.ocsp.responses import fingerprint

        staple = self._staples.get(fingerprint(certificate))
        return staple.response() if staple is not None else b""

    # checks of others

    def _prepare_checks(self) -> None:
        """Create the checks if a ``tls`` block requires them."""
        options = self._context.options
        blocks = [options.tls, options.websocket.tls, options.mqtt.tls, options.leafnodes.tls]
        # for the ports of plugins; the object of the client port outlives its block
        blocks += [tls.options for path, tls in self._clients().items() if tls and path != ("tls",)]
        blocks += [remote.tls for remote in options.leafnodes.remotes]
        blocks += [tls.options for tls in self._links().values() if tls is not None]
        needed = any(tls is not None and tls.ocsp_peer is not None for tls in blocks)
        current = self._checks
        if current is not None and needed and current.cache.options == options.ocsp_cache:
            self._use(current)
            return
        self._stop_checks()
        if needed:
            from pubsub.ocsp.cache import ResponseCache
            from pubsub.ocsp.peers import PeerChecks
            from pubsub.ocsp.responders import ResponderClient

            wall = self._context.wall
            cache = ResponseCache(options.ocsp_cache, wall)
            client = ResponderClient(self._reactor)
            self._checks = PeerChecks(client, cache, wall, self._report)
            self._use(self._checks)
            self._save_later()

    def _use(self, checks: PeerChecks) -> None:
        check = partial(_check, checks)
        self._context.check_peer = check
        for tls in filter(None, self._clients().values()):
            tls.check_peer = partial(check, tls.options, "Client", "client")
        leafs = self._leafs()
        if leafs is not None:
            leafs.check_peer = partial(check, leafs.options, "Leafnode", "client")
        self._context.check_server = partial(self._check_server, checks)
        for kind, link in self._links().items():
            if link is not None:
                link.check_peer = partial(self._check_server, checks, kind, ())

    def _check_server(
        self,
        checks: PeerChecks,
        kind: str,
        staples: Sequence[bytes],
        chain: Sequence[x509.Certificate],
    ) -> Deferred[str]:
        """Check the certificate of another server.

        :param staples: the response that it has sent, if any.
        """
        urls = self._context.options.ocsp.urls
        return checks.check_server(chain, kind, urls, b"".join(staples))

    def _in_thread(self, function: Callable[..., Any], *arguments: object) -> Deferred[Any]:
        return deferToThreadPool(self._reactor, self._reactor.getThreadPool(), function, *arguments)

    def _save_later(self) -> None:
        interval = self._context.options.ocsp_cache.save_interval
        self._save = self._reactor.callLater(interval, self._save_now)

    def _save_now(self) -> None:
        if self._checks is not None:
            self._checks.cache.save(self._in_thread)
            self._save_later()

    def _stop_checks(self) -> None:
        if self._save is not None and self._save.active():
            self._save.cancel()
        if self._checks is not None:
            self._checks.cache.save()
        self._checks = None


def _check_issuer(loaded: LoadedCertificate, ca_file: str) -> None:
    # imported here, because few servers need it
    from pubsub.ocsp.responses import OcspError
    from pubsub.ocsp.staples import find_issuer

    try:
        find_issuer(loaded, ca_file)
    except OcspError as error:
        raise OcspError(f"tls: {error}") from None


def _stopped(failure: Failure) -> Failure:
    """Explain why the start has failed if :meth:`Ocsp.close` cancelled it."""
    if failure.check(CancelledError) is None:
        return failure
    return Failure(StartInterrupted("the server was stopped while it waited for an OCSP response"))


def _check(
    checks: PeerChecks, options: TlsOptions, kind: str, role: str, chain: Sequence[x509.Certificate]
) -> Deferred[str]:
    """Call :meth:`pubsub.ocsp.peers.PeerChecks.check` with the options of a ``tls`` block."""
    assert options.ocsp_peer is not None
    return checks.check(chain, options.ocsp_peer, kind, role)
