"""Limits that all HTTP ports share."""

from __future__ import annotations

__all__ = ["LONGEST_HEADER_NAME", "LONGEST_TOKEN"]

#: Twisted keeps the first 10,000 header names for ever, twice each: 6 MB at this length.
LONGEST_HEADER_NAME = 256
#: Bytes of the token of an identity provider, which may list hundreds of groups.
LONGEST_TOKEN = 16_384
