"""The sections on the gateway, the relay, the data types and search."""

from .section import NUMBER, Command, Failure, Figures, Output, Row, Section, table

PLOT = "vector-recall.svg"
LIMITED = rf" +{NUMBER}  limit {NUMBER}"


def micros(nanos: str) -> str:
    return f"{float(nanos) / 1000:.1f} µs"


def pipelined(depth: str) -> str:
    return f", pipeline of {depth}" * (depth != "1")


def gateway(output: Output) -> Figures:
    output.one(r"^CPU time per request in ns +gateway +nutcracker +ratio +its nodes: gateway +nutc")
    loads = output.all(r"^(SET|GET), pipeline (\d+)" + f" +{NUMBER}" * 5, 4)
    rows = [
        (command + pipelined(depth), *map(micros, (own, peer, own_nodes, peer_nodes)))
        for command, depth, own, peer, _, own_nodes, peer_nodes in loads
    ]
    [clients] = output.numbers(r"without clients, and with (\d+) idle ones")
    sizes = (
        output.numbers(rf"^  {one} +{NUMBER} MB +{NUMBER} MB") for one in ("gateway", "three nodes")
    )
    own, nodes = (f"{before:.0f} / {after:.0f} MB" for before, after in sizes)
    rows.append(
        (f"Resident memory without clients / with {clients:,.0f} idle ones", own, "", nodes, "")
    )
    head = (
        f"{output.option('--runs')} runs",
        "Gateway",
        "nutcracker",
        "The nodes behind the gateway",
        "The nodes behind nutcracker",
    )
    return Figures(table(head, rows))


def relay(output: Output) -> Figures:
    loads = output.all(
        r"^pipeline (\d+), (\d+) bytes: direct (\d+) ns; relayed \d+ ns on the"
        r" primary and (\d+) ns on the replica$",
        3,
    )
    rows = [
        (f"{int(size):,} bytes{pipelined(depth)}", *map(micros, times))
        for depth, size, *times in loads
    ]
    head = ("GET of", "Direct, on the primary", "Added by the relay, on the replica")
    return Figures(table(head, rows))


def types(output: Output) -> Figures:
    rows = output.all(rf"^(\S.*?){LIMITED}", 13)
    return Figures(table(("Figure", "Measured", "Limit"), rows))


def search(output: Output) -> Figures:
    times = output.all(
        rf"^  (.*): {NUMBER} and {NUMBER} microseconds\n"
        rf"CPU time of .* over ([\d,]+) / ([\d,]+){LIMITED}",
        4,
    )
    rows: list[Row] = [
        (
            f"CPU time of {name}, over {few} / {many} documents",
            f"{small} / {large} µs",
            f"{limit} times",
        )
        for name, small, large, many, few, _, limit in times
    ]
    for name, delay_ms, limit in output.all(rf"^(Longest PING during .*), in ms{LIMITED}", 4):
        rows.append((name, f"{float(delay_ms):.1f} ms", f"{limit} ms"))
    # The last line, to notice an output that was cut short.
    output.one(rf"^After a graph build: counted / resident memory{LIMITED}")
    sizes = output.all(r"^  (\d+) bytes counted and (-?\d+) resident for each document$", 2)
    for name, (counted, resident) in zip(("document", "vector of 128 bytes"), sizes):
        rows.append(
            (
                f"Index memory for each {name}, counted / resident",
                f"{counted} / {resident} bytes",
                "",
            )
        )
    return Figures(table(("Figure", "Measured", "Limit"), rows))


def vectors(output: Output) -> Figures:
    [recall] = output.one(rf"Queries/s at {NUMBER} +Build +Bytes a vector$")
    output.one(r"^Error of heap_bytes ")
    rows = []
    for name in ("Holdfast", "hnswlib", "usearch"):
        rate, seconds, size = output.numbers(rf"^{name} +(\d+) +{NUMBER} s +(\d+)$")
        rows.append((name, f"{rate:,.0f}", f"{seconds:.0f} s", f"{size:,.0f}"))
    head = (
        f"{int(output.option('--count')):,} vectors",
        f"Queries per CPU second at a recall of {recall}",
        "Build",
        "Bytes for each vector",
    )
    if not (plot := output.file.with_name(PLOT)).is_file():
        raise Failure(f"{plot} is missing")
    text = f"{table(head, rows)}\n\n![Recall against queries per CPU second]({PLOT})"
    return Figures(text, pictures=[plot])


SECTIONS = [
    Section(
        "gateway",
        gateway,
        [
            Command(
                "tests/bench/gateway $NODE --runs 3",
                quick="--runs 1 --requests 5000 --clients 100",
                has_target=True,
            )
        ],
    ),
    Section("relay", relay, [Command("tests/bench/relay $NODE", hidden="")]),
    Section(
        "types",
        types,
        [Command("tests/bench/types $NODE --runs 7", quick="--runs 1", has_target=True)],
    ),
    Section(
        "search",
        search,
        [
            Command(
                "tests/bench/search $NODE --runs 7",
                quick="--runs 1 --documents 20000",
                has_target=True,
            )
        ],
    ),
    Section(
        "vectors",
        vectors,
        [
            Command(
                "tests/bench/vectors/run --count 30000",
                quick="--count 1000",
                hidden=f'--plot "$OUT/{PLOT}"',
                has_target=True,
            )
        ],
    ),
]
