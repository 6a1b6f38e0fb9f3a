"""What is measured: the programs in the images of a release, their peers, and this machine."""

import hashlib
import json
import os
import platform
import re
import shutil
import subprocess
import tarfile
from dataclasses import dataclass
from pathlib import Path

from .section import Failure

ROOT = Path(__file__).resolve().parents[3]
WORK = ROOT / "target/figures"
VALKEY, REDIS = "9.1.0", "8.8.0"
PEERS = {
    f"valkey-{VALKEY}": ("valkey-server", "valkey-cli", "valkey-benchmark"),
    f"redis-{REDIS}": ("redis-server",),
}
TOOLS = ("holdfast-bench", "holdfast-faults", "linearizable")
PRODUCT = (
    "src",
    "node-image",
    "charts",
    "crds",
    "Cargo.toml",
    "Cargo.lock",
    ":!node-image/tests",
    ":!*.md",
)


def run(*args: str | Path) -> str:
    done = subprocess.run(args, cwd=ROOT, capture_output=True, text=True)
    if done.returncode:
        raise Failure(f"{' '.join(map(str, args))}: {done.stderr.strip()}")
    return done.stdout.strip()


def checksum(*parts: bytes) -> str:
    return hashlib.sha256(b"".join(hashlib.sha256(one).digest() for one in parts)).hexdigest()[:12]


def read_image(dist: Path, name: str, *programs: str) -> tuple[tuple[str, str], list[bytes]]:
    """The version and the commit in the labels of an image, and the content of its programs."""
    archives = list(dist.glob(f"image-{name}-*.tar"))
    if len(archives) != 1:
        raise Failure(f"{dist} must have one image-{name}-*.tar: make it with .ci/release")
    try:
        with tarfile.open(archives[0]) as image:
            manifest = json.loads(member(image, "manifest.json"))[0]
            found: dict[str, bytes] = {}
            labels = json.loads(member(image, manifest["Config"]))["config"]["Labels"]
            for path in manifest["Layers"]:
                with tarfile.open(fileobj=image.extractfile(path)) as layer:
                    found |= {
                        one: member(layer, one) for one in layer.getnames() if one in programs
                    }
        prefix = "org.opencontainers.image."
        origin = labels[prefix + "version"], labels[prefix + "revision"]
        return origin, [found[one] for one in programs]
    except (tarfile.TarError, LookupError, TypeError, ValueError) as error:
        raise Failure(f"{archives[0]} is no image of .ci/release: {error!r}") from error


def member(archive: tarfile.TarFile, path: str) -> bytes:
    file = archive.extractfile(path)
    if file is None:
        raise KeyError(path)
    return file.read()


def hardware() -> str:
    cpu = Path("/proc/cpuinfo").read_text()
    model = re.search(r"^model name\s*: (.*)", cpu, re.MULTILINE)
    kind = "a virtual machine" if " hypervisor" in cpu else "a machine"
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    kernel = ".".join(platform.release().split(".")[:2])
    return (
        f"{kind} with {len(os.sched_getaffinity(0))} cores"
        f" ({model[1] if model else platform.machine()}), {memory_gib:.0f} GiB and Linux {kernel}"
    )


@dataclass(frozen=True)
class Build:
    dist: Path
    version: str
    commit: str
    node_sha256: str
    # The key of the measurements on loopback, which a change of the operator leaves valid.
    node_key: str
    # The key of those on Kubernetes.
    release_key: str

    @staticmethod
    def unpack(dist: Path, tools: Path) -> "Build":
        """Also fills `programs` with the node, the agent, the peers and the tools."""
        origin, [node, agent] = read_image(dist, "node", "holdfast-node", "holdfast-backup")
        other, [operator] = read_image(dist, "operator", "holdfast")
        if origin != other:
            raise Failure(f"the images in {dist} are of two builds: run .ci/release again")
        links = {name: tools.resolve() / name for name in TOOLS}
        for path in links.values():
            if not path.is_file():
                raise Failure(f"{path} is missing: build it, or name its folder with --tools")
        for release, names in PEERS.items():
            folder = Path(run(ROOT / "tests/compat/suites/fetch", release))
            links |= {name: folder / name for name in names}
        peers = [links[name].read_bytes() for name in ("valkey-server", "redis-server")]
        node_key = checksum(node, agent, *peers, hardware().encode())
        chart_and_plugin = run("git", "ls-tree", origin[1], "charts", "src").encode()
        release_key = checksum(node_key.encode(), operator, chart_and_plugin)
        build = Build(
            dist.resolve(), *origin, hashlib.sha256(node).hexdigest(), node_key, release_key
        )
        build.check_checkout()
        shutil.rmtree(build.programs, ignore_errors=True)
        build.programs.mkdir(parents=True)
        for name, path in links.items():
            (build.programs / name).symlink_to(path)
        for path, content in (build.node, node), (build.programs / "holdfast-backup", agent):
            path.write_bytes(content)
            path.chmod(0o755)
        return build

    @property
    def programs(self) -> Path:
        return WORK / self.node_key / "bin"

    @property
    def node(self) -> Path:
        return self.programs / "holdfast-node"

    def check_checkout(self) -> None:
        """Some commands build from the checkout, or read its chart."""
        if changed := run("git", "diff", "--name-only", self.commit, "--", *PRODUCT).split():
            raise Failure(
                f"{changed[0]} has changed since {self.commit[:8]}, the commit in the"
                " images: check that commit out, or run .ci/release again"
            )

    def check_images(self) -> None:
        """The tests on Kubernetes read the images again, and somebody may have replaced them."""
        for name in ("node", "operator"):
            if read_image(self.dist, name)[0] != (self.version, self.commit):
                raise Failure(f"the images in {self.dist} have changed: start again")

    def description(self) -> str:
        return (
            f"Every figure is of Holdfast {self.version}, commit `{self.commit[:8]}`, whose node"
            f" has the SHA-256 `{self.node_sha256[:12]}…`. The peers are Valkey {VALKEY} and"
            f" Redis {REDIS} from conda-forge. All ran on {hardware()}."
        )
