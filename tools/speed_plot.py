#!/usr/bin/env python3
"""Draws the plot of the README from the table "Speed" of docs/performance.md, so that the two agree.

Usage: tools/speed_plot.py check|write
"""
import re
import sys
from pathlib import Path

DOCS = Path(__file__).resolve().parent.parent / "docs"
PLOT = DOCS / "guide/pictures/speed.svg"
PEERS = ["FlashMQ", "Mosquitto", "EMQ X 4.4"]
SINGLE = "2,000 pairs, 10,000 single messages a second"
# The title of each panel, and the load and figure of its row.
PANELS = [
    ("50 publishers at full speed: deliveries per CPU-second (more is better)", "50 pairs at full speed", "deliveries"),
    ("Single messages of 2,000 devices: deliveries per CPU-second (more is better)", SINGLE, "deliveries"),
    ("The same messages: median latency in µs (less is better)", SINGLE, "median latency"),
]
LEFT, WIDTH, LINE = 170, 440, 21


def read_rows() -> dict[tuple[str, str], list[str]]:
    """Returns the cells from `clean` on, by load and figure."""
    rows, load = {}, ""
    for line in (DOCS / "performance.md").read_text().split("\n## ")[1].splitlines():
        if line.startswith("| "):
            cells = [cell.strip() for cell in line.strip("|").split("|")]
            load = load if cells[0] == "the same" else cells[0]
            rows[load, cells[1]] = cells[2:]
    return rows


def number(cell: str) -> float | None:
    found = re.search(r"[\d,.]+", cell)
    return float(found[0].replace(",", "")) if found else None


def bars(cells: list[str]) -> list[tuple[str, float | None, str]]:
    """Returns the name, value and label of each bar. The table has the peers as ratios, so their values are rounded."""
    clean, persistent = float(number(cells[0]) or 0), float(number(cells[1]) or 0)
    result: list[tuple[str, float | None, str]] = [("FlockMQ", clean, f"{clean:,.0f}")]
    for peer, cell in zip(PEERS, cells[2:]):
        ratio = 1.0 if "equal" in cell else number(cell)
        value = ratio and float(f"{clean * ratio if 'shorter' in cell else clean / ratio:.2g}")
        result.append((peer, value, f"{value:,.0f}" if value else cell))
    return [*result, ("FlockMQ, synced to disk", persistent, f"{persistent:,.0f}")]


def draw() -> str:
    rows, shapes, y = read_rows(), [], 4
    for title, load, figure in PANELS:
        y += LINE
        shapes.append(f'<text x="10" y="{y}" font-weight="bold">{title}</text>')
        panel = bars(rows[load, figure])
        longest = max(value or 0 for _, value, _ in panel)
        for name, value, label in panel:
            y += LINE
            width, colour = round((value or 0) / longest * WIDTH), "#8a94a0" if name in PEERS else "#1f6fd0"
            shapes.append(
                f'<text x="{LEFT - 8}" y="{y}" text-anchor="end">{name}</text>'
                f'<rect x="{LEFT}" y="{y - 12}" width="{width}" height="15" fill="{colour}"/>'
                f'<text x="{LEFT + width + 6}" y="{y}">{label}</text>'
            )
        y += 12
    size = f'width="{LEFT + WIDTH + 85}" height="{y}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13" fill="#222">'
    return "\n".join([head, f'<rect {size} fill="#fff"/>', *shapes, "</svg>\n"])


if __name__ == "__main__":
    if sys.argv[1:] == ["write"]:
        PLOT.write_text(draw())
    elif sys.argv[1:] != ["check"]:
        sys.exit(__doc__)
    else:
        sys.exit(PLOT.read_text() != draw())
