"""The metadata that makes a consumer move its failed jobs."""

from __future__ import annotations

SUBJECT = "pubsub.dead_letter_subject"
MOVE = "pubsub.dead_letter_move"
MOVING = {SUBJECT: "dead.orders", MOVE: "true"}
