"""Servers with a long history, beside young ones with the same live data."""
