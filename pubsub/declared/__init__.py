"""The streams and buckets of the configuration: a plugin that creates and updates them."""
