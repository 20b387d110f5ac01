"""Logins with the tokens of OpenID Connect providers."""
