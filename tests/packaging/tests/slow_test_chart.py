"""Renders the Helm chart with the real Helm, which micromamba installs."""

import unittest

from ..pods.values import check_values


class Chart(unittest.TestCase):
    def test_valid_values_are_rendered_and_invalid_ones_are_refused(self):
        check_values()
