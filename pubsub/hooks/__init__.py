"""Message hooks: plugins that receive every message of every client."""

__all__ = ["buckets", "chain", "discovery", "limit_options", "limits", "refusals"]
