"""Checks the workflows for GitHub Actions with actionlint."""

import glob
import os
import sys

from . import conda_tools
from .build import REPOSITORY


def main() -> int:
    # By itself, actionlint finds the files only in a git repository.
    files = glob.glob(os.path.join(glob.escape(REPOSITORY), ".github", "workflows", "*.yml"))
    return conda_tools.run("actionlint", "1.7", sorted(files))


if __name__ == "__main__":
    sys.exit(main())
