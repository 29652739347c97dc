"""Runs Rust tests with real processes.

If a busy machine pauses a process for seconds, such a test can fail although the program is right.
So a few failed tests are repeated, one after the other, and each must pass then. No pause excuses
a wrong history or a lost write.
"""

from typing import Dict, List, Sequence, Tuple

from . import logged_run, totals

# How cargo reports that a test program ended early, so that some tests were not run.
INCOMPLETE = "(signal: "
# The checks of linearizability, of counters and of acknowledged writes begin their messages so.
UNSAFE = "safety violation: "
# More failures than this are no accident.
REPEATED_MAX = 5


def run(command: List[str], environment: Dict[str, str],
        names: Sequence[str] = ()) -> Tuple[int, totals.Totals, Dict[str, str]]:
    """Runs this `cargo test` command for these tests, or for all. Returns its exit status, the
    totals, and the skipped tests with their reasons."""
    command = command + ["--", "--show-output", "--exact"]
    status, output = logged_run.run([*command, *names], environment)
    failed = totals.RUST_FAILURE.findall(output)
    is_final = status <= 0 or INCOMPLETE in output or UNSAFE in output
    if is_final or not 0 < len(failed) <= REPEATED_MAX:
        return status, totals.count(output), totals.skipped_in_rust(output)
    print("\n== repeating the failed tests: %s" % " ".join(failed), flush=True)
    status, again = logged_run.run([*command, "--test-threads=1", *failed], environment)
    counted = totals.count(output) + totals.Totals(failed=-len(failed)) + totals.count(again)
    return status, counted, {**totals.skipped_in_rust(output), **totals.skipped_in_rust(again)}
