"""The life of a stream: its creation, start, update, restore and deletion."""
