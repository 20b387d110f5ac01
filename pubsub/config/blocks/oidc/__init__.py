"""The ``oidc`` block of ``authorization``."""
