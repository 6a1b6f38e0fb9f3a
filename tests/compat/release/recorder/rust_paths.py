"""rust_paths.py JSON_DIR OUT_DIR: lists the public Rust paths that rustdoc's JSON describes.

Writes one file for each crate, made of the macros in ../src/lib.rs. A module's items are listed
under every path that reaches them. A type's members are listed once, under its shortest path.
"""

import json
import sys
import textwrap
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]
KEYWORDS = {"type", "match", "ref", "move", "loop", "in", "gen"}


def kind(item: Json) -> str:
    return next(iter(item["inner"]))


def body(item: Json) -> Json:
    return item["inner"][kind(item)]


def is_generic(item: Json) -> bool:
    """True if the item has type or const parameters, which an expression would have to infer."""
    parameters = body(item).get("generics", {}).get("params", [])
    return any("lifetime" not in parameter["kind"] for parameter in parameters)


def invocation(macro: str, head: str, names: list[str]) -> Iterator[str]:
    if not names:
        return
    words = " ".join(f"r#{name}" if name in KEYWORDS else name for name in names)
    line = f"{macro}! {{ {head}: {words} }}"
    if len(line) <= 100:
        yield line
    else:
        yield f"{macro}! {{ {head}:"
        yield from textwrap.wrap(words, 100, initial_indent="    ", subsequent_indent="    ")
        yield "}"


class Crate:
    def __init__(self, file: Path) -> None:
        document = json.loads(file.read_text())
        self.index: dict[str, Json] = document["index"]
        self.root = self.index[str(document["root"])]
        self.generic: list[str] = []

    def public(self, ids: list[int | None]) -> list[Json]:
        found = [self.index[str(id)] for id in ids if str(id) in self.index]
        return [item for item in found if item["visibility"] in ("public", "default")]

    def exports(self, module: Json) -> Iterator[tuple[str, Json | None]]:
        """Names in a module, with their items. An item of another crate is None."""
        for item in self.public(body(module).get("items") or body(module).get("variants", [])):
            if kind(item) != "use":
                if item["name"]:
                    yield item["name"], item
                continue
            target = self.index.get(str(body(item)["id"]))
            if not body(item)["is_glob"]:
                yield body(item)["name"], target
            elif target:
                yield from self.exports(target)
            else:
                sys.exit(f"cannot list the glob re-export of {body(item)['source']}")

    def lines(self) -> Iterator[str]:
        modules = deque([(self.root["name"], self.root)])
        seen: set[int] = set()
        while modules:
            path, module = modules.popleft()
            exports = sorted(self.exports(module), key=lambda export: export[0])
            yield ""
            yield from invocation("items", path, sorted({name for name, _ in exports}))
            for name, item in exports:
                if item and kind(item) == "module":
                    modules.append((f"{path}::{name}", item))
                elif item and kind(item) in ("struct", "enum", "trait") and item["id"] not in seen:
                    seen.add(item["id"])
                    yield from self.members(f"{path}::{name}", item)

    def fields(self, item: Json) -> list[str]:
        shape = body(item)["kind"]
        if isinstance(shape, str):
            return []
        fields = next(iter(shape.values()))
        ids = fields if isinstance(fields, list) else fields["fields"]
        return [field["name"] for field in self.public(ids)]

    def members(self, path: str, item: Json) -> Iterator[str]:
        if kind(item) == "trait":
            self.generic += [f"{path}::{member['name']}" for member in self.public(body(item)["items"])]
            return
        variants = self.public(body(item).get("variants", []))
        yield from invocation("items", path, [variant["name"] for variant in variants])
        inherent = [block for block in self.public(body(item)["impls"]) if not body(block)["trait"]]
        members = [member for block in inherent for member in self.public(body(block)["items"])]
        if is_generic(item):
            self.generic += [f"{path}::{member['name']}" for member in members]
            return
        if kind(item) == "struct":
            yield from invocation("fields", path, self.fields(item))
        for variant in variants:
            named = [field for field in self.fields(variant) if not field.isdigit()]
            yield from invocation("variant", f"{path}, {variant['name']}", named)
        self.generic += [f"{path}::{member['name']}" for member in members if is_generic(member)]
        yield from invocation("members", path, sorted(m["name"] for m in members if not is_generic(m)))


def main() -> None:
    source, out = Path(sys.argv[1]), Path(sys.argv[2])
    out.mkdir(parents=True, exist_ok=True)
    names = []
    for file in sorted(source.glob("holdfast*.json")):
        crate = Crate(file)
        header = f"//! Public paths of `{file.stem}`. Generated by `record`; do not edit."
        text = "\n".join([header, *crate.lines()]).rstrip() + "\n"
        while "\n\n\n" in text:
            text = text.replace("\n\n\n", "\n\n")
        (out / f"{file.stem}.rs").write_text(text)
        names.append(file.stem)
        print(f"{file.stem}: generic members, not listed: {' '.join(crate.generic) or 'none'}")
    modules = "".join(f"mod {name};\n" for name in names)
    (out / "mod.rs").write_text(f"//! Generated by `record`; do not edit.\n\n{modules}")


if __name__ == "__main__":
    main()
