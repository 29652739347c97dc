"""Recognizes the profile of a program without symbols or frame pointers."""

from typing import Iterable, Mapping, Optional

from .flame import kind
from .stacks import UNKNOWN, Stack

# Even the outermost function of quorate is called through this many functions of the runtime.
CALLERS_MIN = 2

REMEDY = "Without QUORATE_BINARIES, ./run.py profile builds a program for profiling."
NO_SYMBOLS = f"warning: the program has no symbols, so its functions have no names. {REMEDY}"
NO_FRAME_POINTERS = ("warning: the program was built without frame pointers, so the flame graphs "
                     f"and the column 'total' lack most callers. {REMEDY}")


def _callers(stack: Stack) -> Optional[int]:
    """The number of named callers of the innermost function of quorate. None if there is none."""
    ours = [depth for depth, name in enumerate(stack) if kind(name) == "ours"]
    return sum(name != UNKNOWN for name in stack[:ours[-1]]) if ours else None


def warning(threads: Iterable[Mapping[Stack, int]]) -> Optional[str]:
    """Without frame pointers, perf finds the running function, but rarely one of its callers."""
    complete = truncated = 0
    for stacks in threads:
        for stack, weight in stacks.items():
            callers = _callers(stack)
            if callers is None:
                continue
            if callers >= CALLERS_MIN:
                complete += weight
            else:
                truncated += weight

    if complete + truncated == 0:
        return NO_SYMBOLS
    return NO_FRAME_POINTERS if truncated > complete else None
