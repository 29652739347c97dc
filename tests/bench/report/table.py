"""Tables as text for a terminal or as Markdown."""

import statistics
from typing import List, Optional, Sequence


def rate(value: Optional[float]) -> str:
    """Formats a number with three significant digits and commas."""
    if value is None:
        return "-"
    digits = len(str(int(value)))
    step = 10 ** max(0, digits - 3)
    return "{:,}".format(int(round(value / step) * step))


def milliseconds(value: Optional[float]) -> str:
    """Formats a latency with about three significant digits."""
    if value is None:
        return "-"
    return "%.3f" % value if value < 10 else "%.1f" % value if value < 100 else "%.0f" % value


def figure(value: Optional[float], places: int = 2) -> str:
    return "-" if value is None else "{:,.{}f}".format(value, places)


def ratio(ours: Optional[float], theirs: Optional[float]) -> str:
    """The ratio of two values."""
    return "-" if not ours or not theirs else "%.2f" % (ours / theirs)


def _largest_distance(rounds: Sequence[float]) -> Optional[float]:
    """That of a round from the median, as a share of the median."""
    if len(rounds) < 2 or not (median := statistics.median(rounds)):
        return None
    return max(abs(value / median - 1) for value in rounds)


def spread(rounds: Sequence[float]) -> str:
    """A suffix for the median of these rounds: their largest distance from it."""
    distance = _largest_distance(rounds)
    return "" if distance is None else f" ±{distance:.0%}"


def within_spread(value: Optional[float], *sources: Sequence[float]) -> str:
    """Formats a ratio with no more digits than the rounds of its `sources` allow.

    The last digit is the first one that their spread changes. There are at most two decimals.
    """
    if value is None:
        return "-"
    error = value * max(_largest_distance(rounds) or 0 for rounds in sources)
    if error >= 1:
        return figure(value, 0 if value >= 1 else 1)
    return figure(value, 1 if error >= 0.1 else 2)


def ratio_of_rounds(ours: Sequence[float], theirs: Sequence[float]) -> str:
    """The ratio of two medians."""
    if not ours or not theirs or not (divisor := statistics.median(theirs)):
        return "-"
    return within_spread(statistics.median(ours) / divisor, ours, theirs)


def mebibytes(value: Optional[float]) -> str:
    return "-" if value is None else "%.1f" % (value / (1 << 20))


class Table:
    """The first column is text, the others are aligned to the right. A row of one cell is a
    heading."""

    def __init__(self, *head: str):
        self.head = head
        self.rows: List[Sequence[str]] = []

    def add(self, *cells: str) -> None:
        self.rows.append(cells)

    def heading(self, text: str) -> None:
        self.rows.append((text,))

    def text(self) -> str:
        whole = [row for row in self.rows if len(row) == len(self.head)]
        widths = [max(len(row[at]) for row in [self.head, *whole]) for at in range(len(self.head))]
        return "\n".join(self._line(row, widths) for row in [self.head, *self.rows])

    @staticmethod
    def _line(row: Sequence[str], widths: Sequence[int]) -> str:
        if len(row) == 1:
            return "\n" + row[0]
        cells = [row[0].ljust(widths[0])]
        cells += [cell.rjust(width) for cell, width in zip(row[1:], widths[1:])]
        return "  ".join(cells).rstrip()

    def markdown(self) -> str:
        lines = ["| %s |" % " | ".join(self.head),
                 "|---|%s" % ("---:|" * (len(self.head) - 1))]
        for row in self.rows:
            cells = ["**%s**" % row[0]] + [""] * (len(self.head) - 1) if len(row) == 1 else row
            lines.append("| %s |" % " | ".join(cells))
        return "\n".join(lines)
