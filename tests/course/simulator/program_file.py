"""Finds the usual reasons why a student's file cannot be started."""

import os
from typing import Optional

SCRIPT_MARK, BYTE_ORDER_MARK = b"#!", b"\xef\xbb\xbf"


def fault(path: str) -> Optional[str]:
    try:
        with open(path, "rb") as program:
            start = program.read(256)
    except PermissionError:  # a compiled program need not be readable
        return None
    line = start.split(b"\n")[0]
    if line.startswith(BYTE_ORDER_MARK):
        return "it begins with a byte order mark; save it without one"
    if not line.startswith(SCRIPT_MARK):
        is_compiled = b"\0" in start
        return None if is_compiled else "a script needs a first line such as #!/usr/bin/env python3"
    if line.endswith(b"\r"):
        return "it has the line ends of Windows; save it with LF instead of CRLF"
    words = line[len(SCRIPT_MARK):].split()
    if words and not os.path.exists(words[0]):
        return "%s, in its first line, does not exist" % words[0].decode("utf-8", "replace")
    return None
