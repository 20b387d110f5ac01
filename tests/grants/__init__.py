"""Tests of grants: permissions for streams, buckets and consumers."""
