"""`./run.py compare`: is this build worse than earlier ones? See docs/internals/comparison.md."""
