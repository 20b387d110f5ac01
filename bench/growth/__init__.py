"""Costs at two sizes, one ten times the other: ``python -m bench.growth``."""
