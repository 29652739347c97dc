"""Draws the comparison as a bar chart in SVG, for light and dark pages."""

from html import escape
from typing import List, NamedTuple, Sequence, Tuple

from ..loads import GET, GET_64, GET_ONE, SET, SET_64, SET_ONE, Load
from ..results import Results
from ..variants import ETCD, QUORATE, QUORATE_LEASES, REDIS, REDIS_ALWAYS, Variant
from .table import milliseconds, rate

# The value in each panel, and whether more is better.
PANELS: Sequence[Tuple[Load, str, str]] = (
    (SET, "rate", "requests per second, more is better"),
    (SET_64, "rate", "requests per second, more is better"),
    (GET, "rate", "requests per second, more is better"),
    (GET_64, "rate", "requests per second, more is better"),
    (SET_ONE, "p50", "p50 in ms, less is better"),
    (GET_ONE, "p50", "p50 in ms, less is better"),
)
BARS: Sequence[Variant] = (QUORATE, QUORATE_LEASES, REDIS_ALWAYS, REDIS, ETCD)
WIDTH, MARGIN, LABEL, VALUE = 860, 20, 175, 90
BAR, GAP, HEAD = 16, 6, 46
COLUMNS = 2

DOCUMENT = """\
<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" width="%d" height="%d" role="img" \
aria-label="%s">
<style>%s</style>
%s
</svg>
"""
# Colours that are readable on white and, lightened, on black.
STYLE = """
  text { font: 12px system-ui, sans-serif; fill: #1f2328; }
  .title { font-weight: 600; font-size: 13px; }
  .quiet { fill: #59636e; }
  .ours { fill: #0969da; } .theirs { fill: #9198a1; }
  .limit { fill: none; stroke: #9198a1; }
  @media (prefers-color-scheme: dark) {
    text { fill: #f0f6fc; } .quiet { fill: #9198a1; }
    .ours { fill: #4493f8; } .theirs { fill: #656c76; }
  }
"""


class Bar(NamedTuple):
    """`kind` is a class of `STYLE`."""

    title: str
    value: float
    shown: str
    kind: str


def draw(results: Results) -> str:
    """One panel for each load."""
    return draw_panels("quorate compared with Redis and etcd", [
        ("%s: %s" % (load.title, what), _bars(results, load, figure))
        for load, figure, what in PANELS])


def draw_panels(label: str, panels: Sequence[Tuple[str, List[Bar]]]) -> str:
    """Draws the panels that have bars, in two columns."""
    panels = [panel for panel in panels if panel[1]]
    width = (WIDTH - MARGIN * (COLUMNS + 1)) / COLUMNS
    parts, top = [], MARGIN
    for first in range(0, len(panels), COLUMNS):
        row = panels[first:first + COLUMNS]
        for column, (title, bars) in enumerate(row):
            parts.append(_panel(MARGIN + column * (width + MARGIN), top, width, title, bars))
        top += HEAD + max(len(bars) for _, bars in row) * (BAR + GAP)
    return DOCUMENT % (WIDTH, top, WIDTH, top, escape(label), STYLE, "\n".join(parts))


def write(path: str, results: Results) -> None:
    with open(path, "w", encoding="utf-8") as target:
        target.write(draw(results))


def _bars(results: Results, load: Load, figure: str) -> List[Bar]:
    found = [(variant, results.median(load.name, variant.name, figure)) for variant in BARS]
    return [Bar(variant.title, value, rate(value) if figure == "rate" else milliseconds(value),
                "ours" if variant in (QUORATE, QUORATE_LEASES) else "theirs")
            for variant, value in found if value is not None]


def _panel(left: float, top: float, width: float, title: str, bars: List[Bar]) -> str:
    most = max(bar.value for bar in bars)
    heading, _, what = title.partition(": ")
    lines = [_text(left, top + 12, heading, "title"), _text(left, top + 28, what, "quiet")]
    for number, (name, value, shown, kind) in enumerate(bars):
        y = top + HEAD - 8 + number * (BAR + GAP)
        length = max(1.0, (width - LABEL - VALUE) * value / most)
        lines.append(_text(left, y + 12, name))
        lines.append('<rect class="%s" x="%.1f" y="%.1f" width="%.1f" height="%d" rx="2"/>' % (
            kind, left + LABEL, y, length, BAR))
        lines.append(_text(left + LABEL + length + 6, y + 12, shown))
    return "\n".join(lines)


def _text(x: float, y: float, text: str, kind: str = "") -> str:
    return '<text%s x="%.1f" y="%.1f">%s</text>' % (
        ' class="%s"' % kind if kind else "", x, y, escape(text))
