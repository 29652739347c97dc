"""Finds the build that this one is compared with: a program, or a release with the same profile."""

import argparse
import os

from developer import build, last_release
from developer.command_options import EXIT_PASSED, BuildFailed, UsageError

from .variants import BY_NAME, OTHER_BUILD

NONE = "none"
RELEASE_0_4_0 = "4b2a43a5dc0631c8dd224e8327ec1eb0e4619640"
RELEASES = {"last-release": last_release.COMMIT,
            **{commit[:8]: commit for commit in (*last_release.RELEASES, RELEASE_0_4_0)}}
# The profiles of Cargo.toml with which a release can be built.
PROFILES = ("release", "cluster", "quick")
UNKNOWN_PROFILE = f"the folder in {build.FOLDER_VARIABLE} is not named {' or '.join(PROFILES)}"


def profile() -> str:
    return os.path.basename(os.path.normpath(build.BINARIES))


def choose(options: argparse.Namespace) -> None:
    """Makes `options.against` a path or `None`, and sets `options.release` to its commit, if any.

    Without --against, both are left to `provide`.
    """
    name, options.release = options.against, None
    systems = set(options.only) & set(BY_NAME)
    options.wants_last_release = (
        name is None and options.section in ("compare", "commands", "instructions")
        and (not systems or OTHER_BUILD.name in systems))
    if name is not None and os.path.isfile(name) and os.access(name, os.X_OK):
        options.against = os.path.abspath(name)
    elif name in (None, NONE):
        options.against = None
    elif name not in RELEASES:
        raise UsageError(f"--against: is {os.path.abspath(name)}, must be an executable file, "
                         f"{', '.join(RELEASES)} or {NONE}")
    elif profile() not in PROFILES:
        raise UsageError(f"--against: must be a program, because {UNKNOWN_PROFILE}")
    else:
        options.release = RELEASES[name]
        options.against = last_release.program_of(options.release, profile())


def _build(commit: str) -> bool:
    program = last_release.program_of(commit, profile())
    return last_release.build_missing({commit: program}, profile()) == EXIT_PASSED


def _obstacle_to_default(is_quick: bool) -> str:
    """Builds the last release if that is appropriate. Returns why it cannot be used, or ""."""
    if profile() not in PROFILES:
        return UNKNOWN_PROFILE
    if os.path.exists(last_release.program_of(last_release.COMMIT, profile())):
        return ""
    if is_quick or build.FOLDER_VARIABLE in os.environ:
        return "it is not built yet (--against last-release builds it)"
    return "" if _build(last_release.COMMIT) else "it cannot be built"


def provide(options: argparse.Namespace) -> str:
    """Builds the release if necessary. Returns a sentence for the results, or ""."""
    if options.wants_last_release:
        obstacle = _obstacle_to_default(options.quick)
        if obstacle:
            return f"Not compared with the last release, because {obstacle}."
        options.release = last_release.COMMIT
        options.against = last_release.program_of(options.release, profile())
    elif options.release and not _build(options.release):
        raise BuildFailed()
    if options.release:
        return f"The other build is {options.release[:8]}; both have the profile {profile()}."
    return f"The other build is {options.against}." if options.against else ""
