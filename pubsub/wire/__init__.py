"""The wire protocol, without any I/O: verbs, INFO and CONNECT, headers, limits, JSON."""
