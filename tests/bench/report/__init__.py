"""Prints results.

Reading order: `table`, `comparison` (the tables), `targets` (the limits), `picture` (the chart),
`pages` (the short tables), `documents` (updates the pages in docs).
"""
