"""Creates the authenticator for ``authorization { oidc }``, if its extra is installed."""

from __future__ import annotations

from twisted.logger import Logger
from zope.interface import implementer

from pubsub.config.blocks.oidc.namesakes import template_overlaps
from pubsub.config.options import Options
from pubsub.errors import InvalidOption, NotConfigured
from pubsub.interfaces import IAuthenticator, IAuthenticatorPlugin
from pubsub.runtime.extensions import advice_for_extra

__all__ = ["OidcPlugin"]


@implementer(IAuthenticatorPlugin)
class OidcPlugin:
    """Comes before the lists of users, which would reject the name that an MQTT client sends."""

    #: ``oidc`` is the name of the example plugin, which configurations may use.
    name = "oidc_issuers"
    order = 27

    _log = Logger()

    def create(self, options: Options) -> IAuthenticator:
        """Create the authenticator. It contacts no provider yet.

        :raises pubsub.errors.NotConfigured: no provider is configured.
        :raises pubsub.errors.InvalidOption: PyJWT is missing, or a ``ca_file`` is invalid.
        """
        if not options.authorization.oidc:
            raise NotConfigured("no oidc block is configured")
        try:
            from pubsub.auth.oidc.authenticator import OidcAuthenticator
        except ImportError as error:
            raise InvalidOption(f"oidc needs PyJWT: {advice_for_extra('oidc')}") from error
        for issuer in options.authorization.oidc:
            for overlap in template_overlaps(issuer, options):
                self._log.warn("oidc: {text}", text=overlap.text)
        return OidcAuthenticator(options.authorization.oidc)
