"""The three indexes behind one interface. Each works on one thread and stores 32-bit floats.

The embeddings have the length 1, so the libraries get the inner product, their fastest metric.
Holdfast gets the cosine, which applications ask for.
"""

import subprocess
import time
from pathlib import Path
from typing import Protocol

import hnswlib
import numpy as np
import usearch.index
from numpy.typing import NDArray

DIMENSIONS, M, EF_CONSTRUCTION, K = 384, 16, 200, 10
Vectors = NDArray[np.float32]
Labels = NDArray[np.uint64]


class Index(Protocol):
    name: str

    def add(self, vectors: Vectors) -> float:
        """Labels them consecutively. Returns the CPU seconds."""

    def search(self, queries: Vectors, ef: int) -> tuple[float, Labels]:
        """The CPU seconds, and K labels for each query."""

    def resident(self) -> int:
        """The anonymous resident memory of its process."""


def resident(pid: int | str) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().split("RssAnon:")[1].split()[0]) * 1024


class Holdfast:
    name = "Holdfast"

    def __init__(self, driver: Path) -> None:
        args = [str(arg) for arg in (driver, DIMENSIONS, M, EF_CONSTRUCTION)]
        self.process = subprocess.Popen(args, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.heap_bytes()

    def ask(self, line: str, values: bytes = b"") -> tuple[float, Labels]:
        assert self.process.stdin and self.process.stdout
        self.process.stdin.writelines([f"{line}\n".encode(), values])
        self.process.stdin.flush()
        time_ns, *rest = map(int, self.process.stdout.readline().split())
        return time_ns / 1e9, np.array(rest, dtype=np.uint64)

    def add(self, vectors: Vectors) -> float:
        return self.ask(f"add {len(vectors)}", vectors.tobytes())[0]

    def remove(self, labels: Labels) -> float:
        return self.ask(f"remove {len(labels)}", labels.astype("<u8").tobytes())[0]

    def search(self, queries: Vectors, ef: int) -> tuple[float, Labels]:
        seconds, labels = self.ask(f"search {len(queries)} {K} {ef}", queries.tobytes())
        return seconds, labels.reshape(len(queries), K)

    def resident(self) -> int:
        return resident(self.process.pid)

    def heap_bytes(self) -> int:
        return int(self.ask("size")[1][0])


class Hnswlib:
    name = "hnswlib"

    def __init__(self) -> None:
        self.index = hnswlib.Index("ip", DIMENSIONS)

    def add(self, vectors: Vectors) -> float:
        start = time.process_time()
        self.index.init_index(len(vectors), M=M, ef_construction=EF_CONSTRUCTION)
        self.index.add_items(vectors, num_threads=1)
        return time.process_time() - start

    def search(self, queries: Vectors, ef: int) -> tuple[float, Labels]:
        self.index.set_ef(ef)
        start = time.process_time()
        labels, _ = self.index.knn_query(queries, K, num_threads=1)
        return time.process_time() - start, labels

    def resident(self) -> int:
        return resident("self")


class Usearch:
    name = "usearch"

    def __init__(self) -> None:
        self.index = usearch.index.Index(
            ndim=DIMENSIONS, metric="ip", dtype="f32", connectivity=M, expansion_add=EF_CONSTRUCTION
        )

    def add(self, vectors: Vectors) -> float:
        start = time.process_time()
        self.index.add(np.arange(len(vectors)), vectors, copy=True, threads=1)
        return time.process_time() - start

    def search(self, queries: Vectors, ef: int) -> tuple[float, Labels]:
        self.index.expansion_search = ef
        start = time.process_time()
        matches = self.index.search(queries, K, threads=1)
        return time.process_time() - start, matches.keys

    def resident(self) -> int:
        return resident("self")
