"""Shards with real clients and processes: `run.py shards`."""
