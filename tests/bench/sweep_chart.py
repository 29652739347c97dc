"""Draws the sweep of memory as SVG: a grid for each type, with a cell for each size."""

from html import escape
from typing import List

from .report import picture
from .sweep import COUNTS, INTEGERS, LENGTHS, MEAN_MAX, RATIO_MAX, TYPES, Ratios

COLUMNS = 2
LABEL, CELL_WIDTH, CELL_HEIGHT, HEAD = 58, 38, 20, 40
PANEL_WIDTH = LABEL + len(COUNTS) * CELL_WIDTH + picture.MARGIN
PANEL_HEIGHT = HEAD + len(LENGTHS) * CELL_HEIGHT + picture.MARGIN
TITLE = "Resident memory divided by Valkey's. Columns: elements; rows: bytes of an element"
LINK = f"![{TITLE}](memory.svg)"
STYLE = picture.STYLE + """\
  .middle { text-anchor: middle; font-size: 11px; }
  .less { fill: #2da44e; opacity: 0.3; } .more { fill: #d4a72c; opacity: 0.3; }
  .above { fill: #cf222e; opacity: 0.45; }
"""


def draw(ratios: Ratios) -> str:
    parts = [_text(picture.MARGIN, picture.MARGIN, TITLE, "title")]
    for number, kind in enumerate(TYPES):
        row, column = divmod(number, COLUMNS)
        left, top = picture.MARGIN + column * PANEL_WIDTH, 2 * picture.MARGIN + row * PANEL_HEIGHT
        parts += _panel(left, top, kind, ratios)
    width = picture.MARGIN + COLUMNS * PANEL_WIDTH
    height = 2 * picture.MARGIN + len(TYPES) // COLUMNS * PANEL_HEIGHT
    return picture.DOCUMENT % (width, height, width, height, escape(TITLE), STYLE, "\n".join(parts))


def _panel(left: int, top: int, kind: str, ratios: Ratios) -> List[str]:
    def x_of(count: int) -> int:
        return left + LABEL + COUNTS.index(count) * CELL_WIDTH

    def y_of(length: int) -> int:
        return top + HEAD + LENGTHS.index(length) * CELL_HEIGHT

    cells = {point: ratio for point, ratio in ratios.items() if point.type == kind}
    parts = [_text(left, top + 12, kind, "title")]
    for count in sorted({point.elements for point in cells}):
        shown = f"{count // 1_000}k" if count >= 1_000 else str(count)
        parts.append(_text(x_of(count) + CELL_WIDTH // 2, top + HEAD - 6, shown, "quiet middle"))
    for length in LENGTHS:
        shown = "integers" if length == INTEGERS else f"{length:,}"
        parts.append(_text(left, y_of(length) + 14, shown, "quiet"))
    for point, ratio in cells.items():
        x, y = x_of(point.elements), y_of(point.length)
        shade = "less" if ratio <= MEAN_MAX else "more" if ratio <= RATIO_MAX else "above"
        parts.append(f'<rect class="{shade}" x="{x + 1}" y="{y + 1}" width="{CELL_WIDTH - 2}" '
                     f'height="{CELL_HEIGHT - 2}" rx="2"/>'
                     + _text(x + CELL_WIDTH // 2, y + 14, f"{ratio:.2f}", "middle"))
    return parts


def _text(x: int, y: int, text: str, kind: str) -> str:
    return f'<text class="{kind}" x="{x}" y="{y}">{escape(text)}</text>'
