"""The values of loads. They are random, because Redis and Valkey compress their snapshots."""

import base64
import random


def letters(size: int, seed: int = 0) -> str:
    """Random characters that need no escaping in a command line. A seed always gives the same."""
    return base64.b64encode(random.Random(seed).randbytes(size), b"_.").decode()[:size]
