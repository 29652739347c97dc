"""Tests of `run.py shards`."""
