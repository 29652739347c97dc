"""Runs the recipes of the manual on real nodes, with the commands from its pages."""
