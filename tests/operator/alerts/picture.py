#!/usr/bin/env python3
"""Draws the dashboard from a Prometheus, and fails when a panel's queries find nothing.

picture.py URL NAMESPACE CLUSTER SECONDS OUT.png      (needs matplotlib)
"""

import json
import pathlib
import re
import sys
import time
import urllib.parse
import urllib.request
from collections.abc import Iterator
from typing import Any

from matplotlib import pyplot, ticker

URL, NAMESPACE, CLUSTER, SECONDS, OUT = sys.argv[1:]
END = time.time()
DASHBOARD = pathlib.Path(__file__).parents[3] / "charts/holdfast/files/dashboard.json"
SHORT = ticker.EngFormatter(sep="")


def series(target: dict[str, Any]) -> Iterator[tuple[Any, ...]]:
    """Legend, seconds before now and values of each series that a query finds."""
    query = target["expr"].replace("$namespace", NAMESPACE).replace("$cluster", CLUSTER)
    asked = {
        "query": query.replace("$__rate_interval", "8s"),
        "start": END - int(SECONDS),
        "end": END,
        "step": 1,
    }
    with urllib.request.urlopen(
        f"{URL}/api/v1/query_range?{urllib.parse.urlencode(asked)}"
    ) as answer:
        for found in json.load(answer)["data"]["result"]:
            legend = re.sub(
                r"{{(\w+)}}", lambda label: found["metric"][label[1]], target["legendFormat"]
            )
            yield legend, *zip(*((at - END, float(value)) for at, value in found["values"]))


def draw(axes: Any, panel: dict[str, Any]) -> None:
    found = [one for target in panel["targets"] for one in series(target)]
    if not found:
        sys.exit(f"the panel {panel['title']} finds nothing")
    axes.set_title(panel["title"], loc="left")
    if panel["type"] == "stat":
        last = float(f"{found[0][2][-1]:.3g}")
        axes.text(0.5, 0.5, SHORT(last), size=24, ha="center", va="center")
        axes.set(xticks=[], yticks=[])
        return
    for legend, times, values in found:
        axes.plot(times, values, label=legend)
    axes.yaxis.set_major_formatter(SHORT)
    axes.legend(fontsize=6, ncols=2, frameon=False)


panels = [panel for panel in json.loads(DASHBOARD.read_text())["panels"] if panel["type"] != "row"]
pyplot.style.use("dark_background")
figure = pyplot.figure(figsize=(15, 13))
height = max(panel["gridPos"]["y"] + panel["gridPos"]["h"] for panel in panels)
for panel in panels:
    x, y, w, h = (panel["gridPos"][side] for side in "xywh")
    draw(
        figure.add_axes(
            ((x + 0.8) / 24, 1 - (y + h - 0.8) / height, (w - 1) / 24, (h - 1.6) / height)
        ),
        panel,
    )
figure.savefig(OUT, dpi=80)
