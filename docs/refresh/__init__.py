"""Writes examples and tables into the pages, so that a reader of the repository sees them."""
