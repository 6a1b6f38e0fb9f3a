"""Installs and runs the search tests of four client libraries.

`install_*` needs the network. The other functions run without it.
"""

import shutil
from pathlib import Path

from .cases import Case, Run, build_go_tests, run_go_tests, run_pytest
from .client_builds import SOURCES, VERSIONS, once, pip, python, sh, tool, unpack_sdist
from .client_suites import redis_py_home

REDISVL = "0.30.0"
REDIS_OM = "1.2.0"
# From conda-forge, because the build on PyPI brings several GB of GPU libraries.
PYTORCH = "pytorch=2.13.0=cpu_generic*"
EMBEDDING_MODEL = "sentence-transformers/all-mpnet-base-v2"


def redis_py(run: Run, home: Path) -> list[Case]:
    url = f"redis://127.0.0.1:{run.port}/0"
    options = [f"--redis-url={url}", f"--redis-mod-url={url}", f"--protocol={run.protocol}"]
    options += ["-p", "hybrid_timeout"]
    if run.protocol == 3:
        # These choose their own protocols, and fail if the option overrides the default.
        options += ["-m", "not fixed_client"]
    if run.shard_port:
        options += ["-p", "no_transactions"]
    paths = ["tests/test_search.py", "tests/test_asyncio/test_search.py"]
    return run_pytest(run, home, home / f"redis-{VERSIONS['redis-py']}", [*options, *paths])


def install_redis_py() -> Path:
    return redis_py_home()


def go_redis(run: Run, binary: Path) -> list[Case]:
    return run_go_tests(run, binary)


def install_go_redis() -> Path:
    parts = ("builders", "resp", "aliaslist_integration", "collect_integration")
    files = ["search", "probe", *(f"search_{part}" for part in parts)]
    return build_go_tests("search", files, ["go-redis-types", "go-redis-search"])


def redisvl(run: Run, home: Path) -> list[Case]:
    source, tree = home / f"redisvl-{REDISVL}", run.out / "tree"
    for folder in ("tests", "schemas"):
        shutil.copytree(source / folder, tree / folder)
    shutil.copy(source / "pyproject.toml", tree)
    shutil.copy(SOURCES / "redisvl/conftest.py", tree / "tests/integration")
    conftest = tree / "tests/conftest.py"
    conftest.write_text(conftest.read_text().replace("from testcontainers.", "# "))
    arguments = ["-o", "log_cli=false", "tests/integration"]
    variables = [
        f"NODE_URL=redis://127.0.0.1:{run.port}",
        f"EMBEDDING_MODEL={EMBEDDING_MODEL}",
        f"HF_HOME={home / 'models'}",
        "HF_HUB_OFFLINE=1",
        "REDISVL_TEST_SVS=1",
        "OMP_NUM_THREADS=1",
    ]
    if run.shard_port:
        url = f"redis://127.0.0.1:{run.shard_port}"
        arguments.append("--run-cluster-tests")
        variables += [f"SHARD_URL={url}", f"REDIS_CLUSTER_URL={url}"]
    return run_pytest(run, home, tree, arguments, variables)


def install_redisvl() -> Path:
    def build(home: Path) -> None:
        tool("micromamba")
        channel = ["--override-channels", "-c", "conda-forge"]
        packages = ["python=3.12", "pip", PYTORCH]
        sh("micromamba", "create", "-q", "-y", "-p", home / "venv", *channel, *packages)
        pinned = [f"redisvl=={REDISVL}", f"redis=={VERSIONS['redis-py']}"]
        pip(home, "install", "-r", SOURCES / "redisvl/requirements.txt", *pinned)
        unpack_sdist(home, "redisvl", REDISVL)
        load = f"import sentence_transformers as s; s.SentenceTransformer('{EMBEDDING_MODEL}')"
        sh(home / "venv/bin/python", "-c", load, env={"HF_HOME": str(home / "models")})

    VERSIONS["redisvl-suite"] = REDISVL
    return once("redisvl-suite", build)


def redis_om(run: Run, home: Path) -> list[Case]:
    tree = run.out / "tree"
    shutil.copytree(home / f"redis_om-{REDIS_OM}/tests_sync", tree / "tests_sync")
    # They import a helper from the asyncio tests, from which they are generated.
    (tree / "tests").symlink_to("tests_sync")
    (tree / "pytest.ini").touch()
    variables = [
        f"REDIS_OM_URL=redis://127.0.0.1:{run.port}?decode_responses=True",
        f"PATH={home / 'venv/bin'}:/usr/bin:/bin",
    ]
    return run_pytest(run, home, tree, ["tests_sync"], variables)


def install_redis_om() -> Path:
    def build(home: Path) -> None:
        python(home)
        pinned = [f"redis-om=={REDIS_OM}", f"redisvl=={REDISVL}", f"redis=={VERSIONS['redis-py']}"]
        pip(home, "install", "-r", SOURCES / "redis-om/requirements.txt", *pinned)
        unpack_sdist(home, "redis_om", REDIS_OM)

    VERSIONS["redis-om-suite"] = REDIS_OM
    return once("redis-om-suite", build)
