"""Checks the licenses, versions and sources of our dependencies with cargo-deny; see deny.toml."""

import argparse
import sys

from . import conda_tools


def main() -> int:
    parser = argparse.ArgumentParser(prog="python3 -m developer.dependencies", description=__doc__)
    parser.add_argument("--advisories", action="store_true",
                        help="look for known vulnerabilities instead; needs github.com")
    checks = ["advisories"] if parser.parse_args().advisories else ["bans", "licenses", "sources"]
    return conda_tools.run("cargo-deny", "0.19", ["--locked", "--workspace", "check", *checks])


if __name__ == "__main__":
    sys.exit(main())
