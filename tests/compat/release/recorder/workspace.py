"""Joins the rustdoc JSON of the shipped crates, and finds every public path of each item."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]
TYPES = ("struct", "enum", "union", "trait")


def tagged(value: Json | str) -> tuple[str, Any]:
    """The variant and the content of a serialized enum."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


class Item:
    def __init__(self, crate: "Crate", raw: Json) -> None:
        self.crate = crate
        self.name: str = raw["name"]
        self.kind, self.body = tagged(raw["inner"])
        self.is_public: bool = raw["visibility"] in ("public", "default")
        self.is_exhaustive: bool = "non_exhaustive" not in raw["attrs"]
        self.is_hidden: bool = {"other": "#[doc(hidden)]"} in raw["attrs"]

    def children(self, key: str) -> list["Item"]:
        return self.crate.public(self.body.get(key, []))

    def fields(self) -> tuple[list["Item"], bool]:
        """The public fields of a struct or a variant, and whether it has no others."""
        shape = tagged(self.body["kind"])[1] or []
        if isinstance(shape, list):
            return self.crate.public(shape), None not in shape
        return self.crate.public(shape["fields"]), not shape["has_stripped_fields"]


def shown(members: list[Item]) -> list[Item]:
    return [member for member in members if not member.is_hidden]


class Crate:
    def __init__(self, file: Path) -> None:
        document = json.loads(file.read_text())
        own = [raw for raw in document["index"].values() if raw["crate_id"] == 0]
        self.items = {raw["id"]: Item(self, raw) for raw in own}
        self.root = self.items[document["root"]]
        # Detached from the root, so that no public path leads through it.
        hidden = [one for one in self.root.children("items") if one.is_hidden]
        self.internal = [one for one in hidden if (one.kind, one.name) == ("module", "internal")]
        for module in self.internal:
            module.is_public = False
        # IDs differ between the files. The kind and the path of a definition do not.
        self.definitions: dict[int, tuple[str, ...]] = {
            int(id): (entry["kind"], *entry["path"]) for id, entry in document["paths"].items()
        }

    def public(self, ids: list[int | None]) -> list[Item]:
        return [self.items[id] for id in ids if id in self.items and self.items[id].is_public]


class Workspace:
    def __init__(self, folder: Path) -> None:
        self.crates = [Crate(file) for file in sorted(folder.glob("holdfast*.json"))]
        assert self.crates, f"{folder} has no rustdoc JSON"
        self.defined = {
            definition: crate.items[id]
            for crate in self.crates
            for id, definition in crate.definitions.items()
            if id in crate.items
        }
        self.paths = [
            entry for crate in self.crates for entry in self.walk(crate.root.name, crate.root)
        ]

    def find(self, crate: Crate, id: int) -> Item | None:
        """The item that a crate means by an ID. None for one of a third party."""
        return crate.items.get(id) or self.defined.get(crate.definitions.get(id, ()))

    def exports(self, module: Item) -> list[tuple[str, Item]]:
        """The names in a module. The item of a third party's name is its `use`."""
        named: list[tuple[str, Item]] = []
        globbed: list[tuple[str, Item]] = []
        for item in module.children("items") + module.children("variants"):
            if item.kind != "use":
                named += [(item.name, item)] if item.name else []
                continue
            target = self.find(item.crate, item.body["id"])
            if item.body["is_glob"]:
                assert target, f"cannot list the glob re-export of {item.body['source']}"
                globbed += self.exports(target)
            else:
                named.append((item.body["name"], target or item))
        # A name shadows that of a glob, but a module and a function can share one.
        all = {(name, item.kind == "function"): item for name, item in globbed + named}
        return [(key[0], all[key]) for key in sorted(all)]

    def walk(self, path: str, item: Item) -> Iterator[tuple[str, Item]]:
        yield path, item
        if item.kind == "module":
            for name, child in self.exports(item):
                yield from self.walk(f"{path}::{name}", child)
