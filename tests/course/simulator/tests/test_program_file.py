"""Programs that cannot be started, and the last words of those that exit."""

import os
import pathlib
import sys
import tempfile
import unittest

from course.simulator import error_output
from course.simulator.common_options import find_replica
from developer.command_options import UsageError


class ProgramFiles(unittest.TestCase):
    def test_the_reason_why_a_file_cannot_be_started_is_named(self):
        with tempfile.TemporaryDirectory() as folder:
            path = pathlib.Path(folder, "replica")
            for content, mode, reason in (
                    (b"#!/bin/sh\n", 0o644, r"chmod \+x"), (b"#!/bin/sh\r\n", 0o755, "Windows"),
                    (b"import json\n", 0o755, "needs a first line"), (b"", 0o755, "first line"),
                    (b"\xef\xbb\xbf#!/bin/sh\n", 0o755, "byte order mark"),
                    (b"#! /no/python -u\n", 0o755, "/no/python, in its first line")):
                path.write_bytes(content)
                path.chmod(mode)
                with self.assertRaisesRegex(UsageError, reason):
                    find_replica(str(path))
        self.assertEqual(find_replica(sys.executable), sys.executable)

    def test_the_main_line_of_a_stack_trace_is_found_after_much_output(self):
        for before, main, after in (
                ("Traceback:\n    raise KeyError(x)\n", "KeyError: 'term'", ""),
                ("", 'Exception in thread "main" java.io.IOException', "\tat Error.run(E.java:3)"),
                ("", "panic: index out of range", "\ngoroutine 1 [running]:\nmain.main()"),
                ("starting\n", "sh: java: not found", "")):
            errors = error_output.ErrorOutput()
            file = errors.open_file()
            os.write(file, b"x\n" * error_output.FILE_BYTES_MAX + (before + main).encode())
            errors.read_file()
            os.write(file, ("\n" + after).encode())
            self.assertLess(os.fstat(file).st_size, 100)
            errors.close()
            self.assertEqual(errors.last_error(), main)
