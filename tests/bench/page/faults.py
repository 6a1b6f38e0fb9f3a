"""The sections on failovers of real processes, and on durable mode."""

from .costs import BENCH
from .section import NUMBER, Command, Figures, Output, Section, duration, lost, table

FAULTS = {
    "kill": "SIGKILL",
    "cut": "Partitioned, with its clients",
    "stop": "SIGSTOP",
    "terminate": "SIGTERM",
}
SUBJECTS = {"Sync": "`Sync`", "Async": "`Async`", "Valkey": "Valkey"}


def failover(ours: Output, peer: Output) -> Figures:
    rows = []
    for server, output in (("Holdfast", ours), ("Valkey", peer)):
        output.one(r"^server +fault +runs +acked +lost +lost ms +p50 ms +p99 +max ")
        for fault in output.options("--fault"):
            figures = output.numbers(f"^{server.lower()} +{fault}" + f" +{NUMBER}" * 7)
            runs, acknowledged, count, span_ms, median_ms, _, longest_ms = figures
            span = f", within {duration(span_ms / 1000)}" * (count > 0)
            rows.append(
                (
                    server,
                    FAULTS[fault],
                    int(runs),
                    duration(median_ms / 1000),
                    duration(longest_ms / 1000),
                    lost(count, acknowledged) + span,
                )
            )
    head = ("Server", "Fault of the primary", "Episodes", "Median gap", "Longest", "Writes lost")
    return Figures(table(head, rows))


def durability(output: Output) -> Figures:
    rows = []
    for subject, title in SUBJECTS.items():
        part = output.part(rf"^{subject}: .*\n((?:.*\n)*?total .*\n)")
        total = part.columns(r"^kind (.*)", r"^total (.*)")
        rows.append(
            (
                title,
                int(total["episodes"]),
                lost(total["lost"], total["acknowledged"]),
                int(total["non-linearizable"]),
                int(total["demoted"]),
                int(total["failed"]),
            )
        )
    head = (
        "Server",
        "Episodes",
        "Acknowledged writes lost",
        "Histories not linearizable",
        "Second primaries repaired",
        "Failed episodes",
    )
    return Figures(table(head, rows))


def durability_cost(output: Output) -> Figures:
    def of(case: str, subject: str) -> list[float]:
        part = output.part(
            rf"^{case} +requests/s +primary CPU us/request +p50 us .*\n((?:  .*\n)+)"
        )
        return part.numbers(f"^  {subject.lower()}" + f" +{NUMBER}" * 3)

    # The rates of reads differ by less than their noise, so the page leaves them out.
    rows = [["Writes a second", *(f"{round(of('Writes', one)[0], -3):,.0f}" for one in SUBJECTS)]]
    latencies = (f"{of('SingleWriter', one)[2]:,.0f} µs" for one in ("Sync", "Async"))
    rows.append(["Median latency of a single writer", *latencies, ""])
    return Figures(table((f"{output.option('--runs')} runs", *SUBJECTS.values()), rows))


SECTIONS = [
    Section(
        "failover",
        failover,
        [
            Command(
                "holdfast-faults --ours $NODE --episodes 10"
                + "".join(f" --fault {one}" for one in FAULTS),
                quick="--episodes 1",
                hidden="",
            ),
            Command(
                "holdfast-faults --episodes 0 --peer valkey-server --peer-episodes 2"
                " --fault kill --fault cut",
                quick="--peer-episodes 1 --node-timeout-ms 1000",
                hidden="",
            ),
        ],
    ),
    Section(
        "durability",
        durability,
        [
            Command(
                "holdfast-faults durability --ours $NODE --peer valkey-server"
                " --episodes 60 --peer-failures 3",
                quick="--episodes 4",
                hidden="",
                has_target=True,
            )
        ],
    ),
    Section(
        "durability-cost",
        durability_cost,
        [
            Command(
                f"{BENCH} --durability --seconds 1 --keys 100000 --runs 5",
                quick="--seconds 0.2 --runs 1",
                has_target=True,
            )
        ],
    ),
]
