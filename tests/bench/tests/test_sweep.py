"""The points of the sweep of memory, its verdict and its chart."""

import unittest
from xml.etree import ElementTree

from bench import sweep, sweep_chart


class Sweep(unittest.TestCase):
    def test_every_type_is_measured_at_every_length_and_members_are_distinct(self):
        points = sweep.points()
        self.assertEqual({(point.type, point.length) for point in points},
                         {(kind, length) for kind in sweep.TYPES for length in sweep.LENGTHS})
        for point in points:
            if point.type == "set" and point.elements <= 500:
                members = {word for command in sweep.commands(point, "k") for word in command[2:]}
                self.assertEqual(len(members), point.elements, point)

    def test_one_high_point_or_a_high_mean_misses_the_goal(self):
        ratios = dict.fromkeys(sweep.points(), 0.9)
        self.assertTrue(sweep.summary(ratios)[1])
        self.assertFalse(sweep.summary(dict.fromkeys(ratios, 1.1))[1])
        ratios[sweep.Point("hash", 20, 50)] = 1.4
        table, is_met = sweep.summary(ratios)
        self.assertEqual((table.rows[-1][-2:], is_met), (("1.40", "hash, 20 × 50 bytes"), False))
        shades = [part.get("class") for part in ElementTree.fromstring(sweep_chart.draw(ratios))]
        self.assertEqual((shades.count("above"), shades.count("less")), (1, len(ratios) - 1))
