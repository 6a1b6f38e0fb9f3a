"""The section on large shards."""

from .section import NUMBER, Command, Figures, Output, Section, table

STEPS = ("fill", "save", "restart", "full sync", "backup", "split", "restore")
COST = rf" +{NUMBER} s +{NUMBER} CPU s +(\d+) MB +(\d+) ms pause +(\d+) MB in the agent$"


def shard(output: Output) -> str:
    rows = []
    for step in STEPS:
        runs = output.all(rf"^(?:holdfast|valkey) +(\d+) x +(\d+) B  {step}{COST}", 3)
        keys, sizes, *times, peaks, pauses, agent = zip(*runs)
        # A server that loads a file at its start has no clients yet.
        waits = [pause for pause in pauses if pause != "0"]
        cells = [" / ".join(f"{float(it):,.1f}" for it in one) for one in times]
        cells += [" / ".join(f"{int(it):,}" for it in one) for one in (peaks, waits)]
        rows.append((step.capitalize(), *cells, " / ".join(it for it in agent if it != "0")))
    title = f"{int(keys[1]):,} values of {int(sizes[1]):,} bytes"
    head = (title, "Seconds", "CPU seconds", "Peak MB", "Longest pause, ms", "Agent, MB")
    return table(head, rows)


def size(*outputs: Output) -> Figures:
    return Figures("\n\n".join(map(shard, outputs)))


COMMANDS = [
    Command(f"tests/bench/size/run {name} $NODE valkey-server", "--percent 1", has_target=True)
    for name in ("values", "keys")
]
SECTIONS = [Section("size", size, COMMANDS)]
