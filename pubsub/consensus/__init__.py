"""Raft groups: the engine, its log, and the frames between servers. Streams are unknown here."""
