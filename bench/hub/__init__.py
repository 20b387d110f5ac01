"""Measures what its sites cost a hub."""
