"""Tests of the faults, and of how lost and duplicated jobs are counted."""
