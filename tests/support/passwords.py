"""The bcrypt hash of the password ``right``."""

from __future__ import annotations

import bcrypt

RIGHT = bcrypt.hashpw(b"right", bcrypt.gensalt(4)).decode()
