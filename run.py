#!/usr/bin/env python3
"""Builds, tests, runs and simulates quorate; see `./run.py --help`."""

import os
import sys
import traceback

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "tests"))

from developer import command_line, command_options  # noqa: E402  (needs the path above)

if __name__ == "__main__":
    try:
        sys.exit(command_line.main(sys.argv[1:]))
    except Exception:  # a bug in this program
        traceback.print_exc()
        sys.exit(command_options.EXIT_INTERNAL)
