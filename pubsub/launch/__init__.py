"""The ways from a configuration to a running server: a process, workers, twistd or a thread."""
