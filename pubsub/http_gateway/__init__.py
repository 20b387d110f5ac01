"""The block ``http_gateway``: publishing and reading over HTTP."""
