"""The command `quorate`: replaces this process with the program."""

import os
import sys

from . import PROGRAM


def main() -> None:
    # The program gets the name of this command, which can be a link called redis-server.
    os.execv(PROGRAM, sys.argv)


if __name__ == "__main__":
    main()
