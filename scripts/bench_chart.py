"""Draws the README's chart from the benchmarks page.

python3 scripts/bench_chart.py < docs/reference/benchmarks.md > docs/reference/benchmarks.svg
"""

from __future__ import annotations

import sys
from dataclasses import dataclass
from html import escape

# The row's label and unit in the page's tables, its title in the chart, and the peer.
ROWS = [
    ("The node is cut off", "s", "Outage after a node is cut off, s", "client-go"),
    ("A version that crashes is rolled out", "s", "Outage from a bad version, s", "client-go"),
    ("The node is drained", "s", "Outage from a drain, s", "client-go"),
    ("put with tonic, 64 clients", "requests/s", "Puts/s, 64 clients", "etcd"),
    ("90 % linearizable reads with tonic, 64 clients", "requests/s", "Requests/s, 90 % reads", "etcd"),
    ("20ms apart, follower, put, 8 clients", "p50 round trips", "Round trips of a follower's put", "etcd"),
    ("memory a member, 1000000 keys × 256 B", "RSS MiB", "RSS with 1M keys, MiB", "etcd"),
]
PEER_COLOR, OWN_COLOR = "#8c959f", "#0969da"
WIDTH, BAR_LEFT, BAR_WIDTH, BAR_HEIGHT, ROW_HEIGHT = 720, 250, 340, 16, 46


@dataclass(frozen=True)
class Row:
    title: str
    peer: str
    medians: list[str]
    better: str


def find(table: list[list[str]], label: str, unit: str, title: str, peer: str) -> Row:
    for cells in table:
        if len(cells) >= 4 and cells[0].rstrip(" *†") == label and cells[1] == unit:
            # The peer is the first system and Outrigger the last; `--previous` adds a column between them.
            medians = [cell.split()[0] for cell in cells[2:] if cell[:1].isdigit() and not cell.endswith("×")]
            return Row(title, peer, [medians[0], medians[-1]], "higher" if cells[-1] == "↑" else "lower")
    sys.exit(f'no row "{label}" in {unit}: pass docs/reference/benchmarks.md on standard input')


def draw(row: Row, top: int) -> list[str]:
    values = [float(median.replace(",", "")) for median in row.medians]
    shapes = [
        f'<text x="12" y="{top + 13}">{escape(row.title)}</text>',
        f'<text x="12" y="{top + 29}" font-size="11" fill="#57606a">{row.better} is better</text>',
    ]
    for place, (name, color) in enumerate([(row.peer, PEER_COLOR), ("Outrigger", OWN_COLOR)]):
        width, y = round(BAR_WIDTH * values[place] / max(values)), top + place * (BAR_HEIGHT + 1)
        shapes.append(f'<rect x="{BAR_LEFT}" y="{y}" width="{width}" height="{BAR_HEIGHT}" fill="{color}"/>')
        shapes.append(f'<text x="{BAR_LEFT + width + 6}" y="{y + 13}">{row.medians[place]} {name}</text>')
    return shapes


def main() -> None:
    table = [[cell.strip() for cell in line.strip().strip("|").split("|")] for line in sys.stdin]
    rows = [find(table, *wanted) for wanted in ROWS]
    size = f'width="{WIDTH}" height="{len(rows) * ROW_HEIGHT + 12}"'
    print(f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13">')
    print(f'<rect {size} fill="white"/>')
    for number, row in enumerate(rows):
        print("\n".join(draw(row, 12 + number * ROW_HEIGHT)))
    print("</svg>")


if __name__ == "__main__":
    main()
