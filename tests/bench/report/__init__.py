"""Prints results.

Reading order: `table`, `comparison` (the tables), `targets` (the limits), `picture` (the chart),
`documents` (updates the pages in docs).
"""
