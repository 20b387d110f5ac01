"""The compiled loops of the session store."""
