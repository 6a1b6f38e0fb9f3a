"""Draws recall against queries per CPU second, as SVG."""

import math

LEFT, RIGHT, TOP, BOTTOM = 76, 700, 20, 370
# A color and a dash pattern for each curve.
STYLES = {
    "Holdfast": ("#0072b2", "none"),
    "Holdfast, replaced": ("#0072b2", "5 4"),
    "hnswlib": ("#d55e00", "none"),
    "usearch": ("#009e73", "none"),
}


def text(x: float, y: float, content: str, anchor: str = "middle", more: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}"{more}>{content}</text>'


def plot(curves: dict[str, list[tuple[float, float]]]) -> str:
    recalls, rates = zip(*(point for curve in curves.values() for point in curve))
    first = min(math.floor(min(recalls) * 20), 19)
    low, high = min(rates) / 1.2, max(rates) * 1.2

    def x(recall: float) -> float:
        return LEFT + (RIGHT - LEFT) * (recall * 20 - first) / (20 - first)

    def y(rate: float) -> float:
        return BOTTOM - (BOTTOM - TOP) * math.log(rate / low) / math.log(high / low)

    parts = [
        '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 720 420" font-family="sans-serif" font-size="13">',
        "<title>Recall against queries per CPU second</title>",
        '<rect width="720" height="420" fill="#fff"/>',
        text((LEFT + RIGHT) / 2, 410, "Recall of the 10 nearest"),
        text(-(TOP + BOTTOM) / 2, 18, "Queries per CPU second", more=' transform="rotate(-90)"'),
    ]
    for recall in (step / 20 for step in range(first, 21)):
        parts.append(f'<path d="M{x(recall):.0f} {TOP}V{BOTTOM}" stroke="#ddd"/>')
        parts.append(text(x(recall), BOTTOM + 18, f"{recall:.2f}"))
    for rate in (digit * 10**power for power in range(7) for digit in (1, 2, 5)):
        if low <= rate <= high:
            parts.append(f'<path d="M{LEFT} {y(rate):.0f}H{RIGHT}" stroke="#ddd"/>')
            parts.append(text(LEFT - 6, y(rate) + 4, f"{rate:,}", "end"))
    for row, name in enumerate(name for name in STYLES if name in curves):
        (color, dashes), legend = STYLES[name], BOTTOM - 76 + 19 * row
        points = [(f"{x(recall):.1f}", f"{y(rate):.1f}") for recall, rate in curves[name]]
        line = f"M{'L'.join(map(' '.join, points))}M{LEFT + 14} {legend}h28"
        parts.append(f'<path d="{line}" fill="none" stroke="{color}" stroke-width="2" stroke-dasharray="{dashes}"/>')
        parts += [f'<circle cx="{cx}" cy="{cy}" r="3" fill="{color}"/>' for cx, cy in points]
        parts.append(text(LEFT + 50, legend + 4, name, "start"))
    return "\n".join([*parts, "</svg>\n"])
