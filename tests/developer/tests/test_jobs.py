"""Jobs run once, in their order and within their time, and the report tells the truth."""

import contextlib
import fcntl
import io
import os
import tempfile
import unittest
from unittest import mock

from developer import injected_bugs, jobs, progress
from developer.report import OPTIONAL, Report
from developer.totals import Totals

PASSED = "echo 'test result: ok. 1 passed; 0 failed; 0 ignored'"


class Jobs(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = folder.name

    def job(self, name, line, seconds=300, width=4, **more):
        return jobs.Job(name, ["sh", "-c", line], jobs.Queue("", width), seconds,
                        folder=self.folder, **more)

    def run_jobs(self, *started, may_skip=True):
        report = Report(may_skip)
        with contextlib.redirect_stdout(io.StringIO()) as output:
            jobs.run(started, report.add)
        return report, output.getvalue()

    def test_a_failure_is_not_repeated_and_its_output_is_shown(self):
        report, output = self.run_jobs(
            self.job("a", "test -e x || { touch x; expr 6 '*' 7; false; }"))
        self.assertEqual((report.failed, report.totals), (["a"], Totals(failed=1)))
        self.assertIn("\n42\n", output)

    def test_a_job_that_hangs_is_stopped_with_its_children(self):
        report, output = self.run_jobs(
            self.job("a", "flock x sleep 9999 & sleep 9999", seconds=0.5))
        self.assertEqual(report.failed, ["a"])
        self.assertIn("time limit", output)
        with open(os.path.join(self.folder, "x"), "w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)

    def test_jobs_wait_for_what_they_need_and_fail_without_it(self):
        report, _ = self.run_jobs(
            self.job("reads", "test -e x", needs=["writes"]),
            self.job("builds", "echo x", then=lambda name: [self.job("writes", "touch " + name)]),
            self.job("never", "touch y", needs=["missing"]),
            jobs.Job("missing", ["/no/such/program"], jobs.Queue("", 1), 1))
        self.assertEqual((report.failed, os.listdir(self.folder)), (["missing", "never"], ["x"]))

    def test_a_queue_limits_the_jobs_that_run_at_once(self):
        job = self.job("a", "mkdir x && sleep 0.1 && rmdir x && " + PASSED, width=1)
        self.assertEqual(self.run_jobs(job, job, job)[0].totals, Totals(passed=3))

    def test_jobs_have_the_niceness_of_their_queue(self):
        expected = min(os.nice(0) + 3, 19)
        command = ["sh", "-c", f"test $(nice) = {expected}"]
        report, _ = self.run_jobs(jobs.Job("a", command, jobs.Queue("", 1, niceness=3), 300))
        self.assertEqual(report.failed, [])

    def test_a_test_that_cannot_run_never_passes(self):
        started = [self.job("a", "echo skipped: no Redis; " + PASSED),
                   self.job("b", f"echo skipped: {OPTIONAL}; " + PASSED)]
        self.assertEqual(self.run_jobs(*started)[0].totals, Totals(skipped=2))
        report, _ = self.run_jobs(*started, may_skip=False)
        self.assertEqual((report.failed, report.totals), (["a"], Totals(failed=1, skipped=1)))

    def test_a_job_that_is_left_out_counts_as_skipped_at_every_level(self):
        report, output = self.run_jobs(self.job("a", "touch x", needs=["b"], left_out="too long"),
                                       may_skip=False)
        self.assertEqual((report.totals, os.listdir(self.folder)), (Totals(skipped=1), []))
        self.assertEqual(output, "skipped a: too long\n")
        self.assertEqual(report.summary(), ["skipped: too long (1)"])

    def test_the_summary_repeats_the_first_panic_of_a_failed_job(self):
        panics = r"printf 'thread panicked at a.rs:1:2:\n%s\n' first second"
        report, _ = self.run_jobs(self.job("a", panics + "; false"), self.job("b", panics))
        self.assertEqual(report.summary(), ["a panicked at a.rs:1:2: first", "FAILED: a"])

    @mock.patch.multiple(progress, LOG_SECONDS=0, TERMINAL_SECONDS=0)
    def test_the_progress_of_a_build_is_shown_while_it_runs(self):
        build = r"printf '  Building [=> ] 3/7: a  \r'; until grep -q 3/7 out; do sleep 0.01; done"
        for is_terminal, end in [(False, "\n"), (True, "\r" + progress.ERASE_LINE)]:
            with open(os.path.join(self.folder, "out"), "w+", newline="") as out:
                report = Report(may_skip=True)
                out.isatty = mock.Mock(return_value=is_terminal)
                with contextlib.redirect_stdout(out):
                    jobs.run([self.job("build", build)], report.add, report.progress.show)
                out.seek(0)
                self.assertIn(f" s) 3/7: a{end}ok      build", out.read())

    def test_samples_of_bugs_can_be_repeated_and_reach_all_bugs(self):
        lister = os.path.join(self.folder, "lister")
        with open(os.open(lister, os.O_CREAT | os.O_WRONLY, 0o700), "w") as file:
            file.write("#!/bin/sh\nseq -f 'bug: %g' 200")

        def searched(seed):
            split = list(injected_bugs.split(jobs.Job("a", [lister], jobs.Queue("", 1), 1), seed))
            self.assertEqual(len(split), 200)
            return {job.environment["QUORATE_BUG"] for job in split if not job.left_out}

        self.assertEqual(searched("a"), searched("a"))
        self.assertEqual(len(searched("a")), injected_bugs.SAMPLE_SIZE)
        self.assertEqual(set().union(*(searched(str(seed)) for seed in range(30))), searched(""))
