"""The ``http_gateway`` block."""
