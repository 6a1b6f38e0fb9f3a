"""The README's table. It is made of the page's cells, so the two cannot disagree."""

import re

from .published import Page
from .section import table


def headline(page: Page) -> str:
    build = " ".join(page.block("build").split())
    [(version, peers, machine)] = re.findall(
        r"(Holdfast \S+), commit .* peers are (.*) from conda-forge\. All ran on (.*)", build
    )
    _, replicated, tls, standalone = re.findall(
        r"\*\*(.*?)\*\*", " ".join(page.row("shapes", "Geometric mean").values())
    )
    ours, theirs = page.row("collections", "Hash of 5 elements")["8 to 24 bytes"].split(" / ")

    def lost(server: str) -> str:
        return page.row("durability", server)["Acknowledged writes lost"]

    def gaps(server: str) -> str:
        faults = ("SIGKILL", "Partitioned, with its clients")
        return " / ".join(page.row("failover", server, one)["Median gap"] for one in faults)

    def medians(block: str, *faults: str) -> str:
        return " / ".join(page.row(block, one)["Median"] for one in faults)

    rows = [
        (
            "Requests per CPU second with a replica and AOF,"
            f" mean of {len(page.rows('shapes')) - 1} workloads",
            f"{replicated} times; {tls} with TLS; {standalone} in standalone mode",
            f"The better of {peers}",
        ),
        ("Memory for a hash of 5 fields", f"{ours} bytes", f"{theirs} bytes (Valkey)"),
        (
            f"Acknowledged writes lost in {page.row('durability', '`Async`')['Episodes']} faults,"
            " with asynchronous replication (the default)",
            lost("`Async`"),
            f"{lost('Valkey')} (Valkey)",
        ),
        ("The same in `Sync` mode", lost("`Sync`"), "Not measured"),
        (
            "Median time without writes after a primary is killed / partitioned, on loopback",
            gaps("Holdfast"),
            f"{gaps('Valkey')} (Valkey, with its default node timeout of 15 s)",
        ),
        (
            "The same on Kubernetes, with three shards:"
            " killed / partitioned / Kubernetes node crashed",
            medians(
                "cluster",
                "A primary's container is killed",
                "A primary's pod is partitioned",
                "A Kubernetes node crashes, with volumes",
            ),
            "Not measured",
        ),
        (
            "The same in standalone mode",
            medians(
                "standalone",
                "Its process is killed",
                "Its Kubernetes node is partitioned",
                "Its Kubernetes node crashes",
            ),
            "Not measured",
        ),
    ]
    return f"{table(('', 'Holdfast', 'Compared with'), rows)}\n\n{version}, on {machine}"
