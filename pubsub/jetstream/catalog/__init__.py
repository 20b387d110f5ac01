"""Which streams exist, and on which servers."""
