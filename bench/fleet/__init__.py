"""Measures a fleet of devices that connect at once."""
