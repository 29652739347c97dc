"""The colours of flame graphs, and the warnings about a program that cannot be profiled."""

import unittest

from bench.profile import flame, frame_pointers
from bench.profile.stacks import UNKNOWN

FLUSH = "quorate_raft::node::Raft::flush"
WRITE = "ksys_write [k]"


class Profile(unittest.TestCase):
    def test_all_our_crates_have_our_colour(self):
        for name in ("quorate::main", FLUSH, "<quorate_store::Key as core::hash::Hash>::hash"):
            self.assertEqual(flame.kind(name), "ours", name)
        self.assertEqual([flame.kind(name) for name in ("mio::poll::Poll::poll", WRITE)],
                         ["other", "kernel"])

    def test_stacks_without_callers_cause_a_warning(self):
        complete = ("main", "std::rt::lang_start", "quorate::main", FLUSH)
        good = {complete: 90, (FLUSH,): 10, ("write", WRITE): 500}
        bad = {complete: 10, (UNKNOWN, UNKNOWN, FLUSH): 45, (FLUSH, "irq [k]", WRITE): 45}

        self.assertIsNone(frame_pointers.warning([good]))
        self.assertEqual(frame_pointers.warning([bad]), frame_pointers.NO_FRAME_POINTERS)
        self.assertEqual(frame_pointers.warning([{(UNKNOWN, WRITE): 1}]), frame_pointers.NO_SYMBOLS)
