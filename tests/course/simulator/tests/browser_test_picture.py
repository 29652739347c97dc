"""The picture of a run in Chromium, for the course simulator and for `quorate-sim`."""

import contextlib
import json
import pathlib
import subprocess
import tempfile
import unittest
from dataclasses import replace
from functools import partial

from course import small_replica
from course.simulator import picture
from course.simulator.campaign import Run
from course.simulator.scenario_runs import run_of
from course.simulator.scenarios import SCENARIOS
from course.simulator.tests import virtual
from course.simulator.tests.test_explanation import exchange, explained, lose_a_put, started
from course.simulator.tests.test_routing import send_message
from course.simulator.tests.test_runs import DOCUMENT, simulate
from developer import build
from monitoring import browser

HTML = "</script><!--<script><img src=x onerror=alert(1)><b>{{data}}&amp;"
# Whether the chart has the color of the violation at its time.
IS_MARKED = """(() => {
  const pen = byId("chart").getContext("2d");
  const [red, green] = pen.getImageData(xOf(run.failure.time), chartHeight - 2, 1, 1).data;
  return red > green + 100;
})()"""


def failed_run(key="apple", kind="note"):
    """The data of a run with 12 messages, a millisecond apart. Six are about the key."""
    simulation = started()
    exchange(simulation, "0000", "put", "pear", "1")
    lose_a_put(simulation, key)
    send_message(simulation, "0001", "FFFF", kind=kind)
    data = picture.data_of(simulation, key, explained(simulation))
    for number, message in enumerate(data["messages"], 1):
        message.update(time=1000 * number, arrived=message["arrived"] and 1000 * number)
    data["failure"].update(time=8000, since=3000)
    return dict(data, end=13000)


class Page(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        browser.install()
        stack = contextlib.ExitStack()
        cls.addClassCleanup(stack.close)
        cls.folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        cls.browser = stack.enter_context(browser.Browser(str(cls.folder / "chromium")))

    def setUp(self):
        self.path = self.folder / (self.id() + ".html")
        self.evaluate = self.browser.evaluate
        self.browser.errors.clear()

    def tearDown(self):
        # These include attempts to use the network, which the page's policy forbids.
        self.assertEqual(self.browser.errors, [])

    def open(self, data=None, width=1200):
        if data:
            picture.write(str(self.path), data)
        self.browser.resize(width, 1200)
        self.browser.call("Page.navigate", url=self.path.as_uri())
        self.browser.wait("location.href == %s && document.readyState == 'complete'"
                          % json.dumps(self.path.as_uri()))

    def text(self, name):
        return self.evaluate("byId('%s').innerText" % name)

    def click(self, *selectors):
        for selector in selectors:
            self.evaluate("document.querySelector('%s').click()" % selector)

    def mouse(self, kind, time, **more):
        """An event of the mouse at this time of the run, in the lane of 0004."""
        x, y = self.evaluate("(box => [box.x + xOf(%d), box.y + centers.get('0004')])"
                             "(byId('chart').getBoundingClientRect())" % time)
        self.browser.call("Input.dispatchMouseEvent", type="mouse" + kind, x=x, y=y, button="left",
                          **more)

    def test_a_failure_is_marked_and_its_key_can_be_selected(self):
        self.open(failed_run())
        self.assertIn("Key apple", self.text("failure"))
        self.assertTrue(self.evaluate(IS_MARKED))
        self.assertIn("0000 is killed", self.text("events"))
        self.assertIn("note\t4\t100 %\t1", self.text("totals"))
        self.assertIn("The grade counts 4,", self.text("grade"))
        self.click("#whole", "#only-key")
        self.assertEqual(self.text("count"), "6 of 12")
        self.click("#legend button")
        self.assertEqual(self.text("count"), "3 of 12")

    def test_it_opens_at_the_violation_with_values_and_log_lines(self):
        simulation = started()
        exchange(simulation, "0000", "put", "k", "v1-abcd")
        simulation.replicas["0002"].process.errors.add(b"long ago\n")
        for _ in range(1000):
            send_message(simulation, "0000", "0002", "0000", "append", data=b"v1-abcd".hex())
        simulation.replicas["0001"].process.printed.add(HTML.encode() + b"\n")
        exchange(simulation, "0001", "get", "k", "other")
        self.open(picture.data_of(simulation, "k", explained(simulation)))
        self.assertIn('"value": "other"', self.text("detail"))
        labels = self.evaluate("var all = []; labelMessages(text => all.push(text)); all")
        self.assertEqual(labels[0], 'ok "other"')
        self.assertIn('append "v1-abcd"', labels)
        self.assertIn("0001  " + HTML, self.text("logs"))
        self.assertNotIn("long ago", self.text("logs"))
        self.click("#whole")
        self.assertIn("0002  long ago", self.text("logs"))

    def test_it_opens_at_the_cause_and_leads_to_the_violation(self):
        run = replace(run_of("minority-write", "udp", "", 0, True), picture=str(self.path),
                      passed_scenarios=list(SCENARIOS))
        virtual.simulate(run, partial(small_replica.Replica, "early-reply"))

        self.open()
        self.assertIn("acknowledged a put that at most", self.text("failure"))
        self.assertIn('"type": "ok"', self.text("detail"))
        self.assertNotIn("value", self.text("detail"))
        self.assertLess(self.evaluate("view.to"), self.evaluate("run.failure.time"))
        self.click("#to-failure")
        self.assertTrue(self.evaluate(IS_MARKED))
        self.click("#to-focus")
        self.assertEqual(self.evaluate("view.selected.kind"), "ok")
        self.assertLess(self.evaluate("view.to"), self.evaluate("run.failure.time"))

    def test_a_run_that_lost_credit_has_passed_and_opens_at_the_reason(self):
        simulate(Run("a", "a", DOCUMENT, "udp", "", 1, True, picture=str(self.path)), "duplicates")

        self.open()
        self.assertEqual(self.text("verdict"), "passed")
        self.assertIn("No credit for duplicate replies", self.text("failure"))
        self.assertTrue(self.evaluate("byId('to-failure').hidden"))
        self.assertTrue(self.evaluate(IS_MARKED))

    def test_without_a_leader_it_opens_with_the_requests_for_votes(self):
        simulation = started()
        for _ in range(100):
            send_message(simulation, "0000", "FFFF", kind="vote")
        exchange(simulation, "0001", "put", "k", "1", outcome=None)
        data = picture.data_of(simulation, "k", explained(simulation))

        self.open(data)
        self.assertIn("No leader was elected", self.text("failure"))
        self.assertGreater(self.evaluate("view.visible.filter(it => it.kind == 'vote').length"), 20)

    def test_it_opens_with_messages_if_none_is_near_the_violation(self):
        data = failed_run()
        data["failure"].update(time=9_000_000, since=9_000_000)

        self.open(dict(data, end=30_000_000))
        self.assertEqual(self.text("count"), "12 of 12")

    def test_the_mouse_selects_zooms_and_moves(self):
        self.open(failed_run())
        self.click("#even")
        self.mouse("Pressed", 5000)
        self.mouse("Released", 5000)
        self.assertIn('"value": "new"', self.text("detail"))
        self.mouse("Wheel", 5000, deltaX=0, deltaY=-400)
        self.browser.wait("byId('count').innerText == '1 of 12'")
        before = self.evaluate("view.from")
        for kind, time in (("Pressed", 5000), ("Moved", 4800), ("Released", 5000)):
            self.mouse(kind, time)
        self.assertAlmostEqual(self.evaluate("view.from"), before + 200, delta=10)

    def test_even_spacing_separates_the_messages_of_a_burst(self):
        self.open(dict(failed_run(), end=30_000_000, failure=None))
        self.assertGreater(self.evaluate("xOf(6000) - xOf(5000)"), 30)
        self.click("#even")
        self.assertLess(self.evaluate("xOf(6000) - xOf(5000)"), 1)

    def test_html_in_keys_and_messages_is_text(self):
        self.open(failed_run(HTML, "<b>type</b>"))
        self.click("#whole", "#only-key", "#messages button")
        for name in ("title", "failure", "messages", "detail"):
            self.assertIn(HTML, self.text(name))
        for name in ("legend", "totals"):
            self.assertIn("<b>type</b>", self.text(name))
        self.assertEqual(self.evaluate("document.querySelectorAll('img, b').length"), 0)

    def test_everything_fits_on_a_narrow_screen(self):
        self.open(failed_run("K" * 200, "T" * 200), width=320)
        self.click("#messages button")
        self.assertEqual(self.evaluate("document.documentElement.scrollWidth"), 320)
        self.assertGreater(self.evaluate("plot.width"), 200)
        self.assertTrue(self.evaluate(IS_MARKED))

    def test_100_000_messages_need_few_elements_and_lines(self):
        data = failed_run()
        data["messages"] = [
            dict(data["messages"][number % 12], time=300 * number, arrived=300 * number,
                 about="key-%d." % number) for number in range(100_000)]
        self.open(data)
        self.evaluate("var lines = 0, plain = line; line = (...all) => (lines++, plain(...all))")
        self.click("#whole")
        self.assertEqual(self.text("count"), "100,000 of 100,000")
        self.assertTrue(1000 < self.evaluate("lines") < 10_000)
        self.assertLess(self.evaluate("document.querySelectorAll('*').length"), 1000)
        self.evaluate("byId('filter').focus()")
        self.browser.call("Input.insertText", text="key-99999.")
        self.assertEqual(self.text("count"), "1 of 100,000")

    def open_seed(self, options, status):
        self.assertEqual(build.build_if_needed([build.SIMULATOR]), 0)
        done = subprocess.run([build.SIMULATOR, "--html", str(self.path), *options.split()],
                              capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)
        self.open()
        self.assertIn("becomes leader of term", self.text("events"))
        for kind in ("append", "request", "reply"):
            self.assertTrue(self.evaluate(
                "run.messages.some(it => it.kind == '%s' && it.arrived > it.time)" % kind), kind)

    def test_a_seed_with_a_violation(self):
        self.open_seed("--seed 0 --seeds 300 --faults none --bug read-at-follower", 1)
        self.assertEqual(self.text("verdict"), "failed")
        self.assertTrue(self.evaluate(IS_MARKED))

    def test_a_seed_with_crashes_and_partitions(self):
        missing = {"leader", "down", "cut"}
        for seed in range(7, 17):
            self.path = self.folder / ("seed-%d.html" % seed)
            self.open_seed("--seed %d --nodes 3 --events 8000 --faults crash,partition" % seed, 0)
            self.assertEqual(self.text("verdict"), "passed")
            missing -= set(self.evaluate("spans.map(it => it.kind)"))
            if not missing:
                break
        self.assertEqual(missing, set())

    def test_a_seed_with_shards(self):
        self.open_seed("--seed 1 --shards 2 --nodes 3 --events 2000", 0)
        self.assertIn("shard 1 node", self.text("events"))
