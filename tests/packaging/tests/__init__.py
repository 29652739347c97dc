"""Tests of the packages that need no root."""
