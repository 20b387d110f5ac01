"""Counts the Python calls of everyday operations, which vary far less than their times."""
