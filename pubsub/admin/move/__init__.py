"""``pubsub-admin move``: copies streams between running systems, by backup and restore."""
