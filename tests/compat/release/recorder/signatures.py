"""signatures.py JSON_DIR: prints each public item as `KIND PATH: SIGNATURE`.

A type is always written as one of its paths, and `use` lines give the others. Its members are
`TYPE.NAME`. Aliases are expanded and type parameters are numbered. The names of arguments and
lifetimes other than 'static are left out. An `exhaustive` line lists what a user's match, struct
literal or trait implementation must name, even if it is hidden. Otherwise hidden members and the
module `internal` are left out.
"""

import re
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path

from workspace import TYPES, Crate, Item, Json, Workspace, shown, tagged

# The compiler implements these, and users cannot name them or hardly rely on them.
IGNORED_TRAITS = {
    "Freeze", "RefUnwindSafe", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin", "UnwindSafe",
}


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(part for part in parts if part)
    return text and f"<{text}>"


def parameters(generics: Json) -> list[Json]:
    """The type and const parameters, without those that stand for `impl Trait`."""
    named = [one for one in generics["params"] if not one["name"].startswith("impl ")]
    return [one for one in named if "lifetime" not in one["kind"]]


def foreign(definition: tuple[str, ...]) -> str:
    """Names a third party's item without its inner modules, which change between versions."""
    _, crate, *path = definition
    if crate not in ("std", "core", "alloc"):
        return f"{crate}::{path[-1]}"
    is_ambiguous = path[0] != "result" and path[-1] in ("Error", "Result", "Write", "Iter")
    return f"{path[0]}::{path[-1]}" if is_ambiguous else path[-1]


@dataclass
class Scope:
    """Writes the types of one crate, with what `Self` and the type parameters stand for."""

    api: "Api"
    crate: Crate
    bound: dict[str, str]

    def enter(self, generics: Json) -> "Scope":
        numbered = enumerate(parameters(generics), len(self.bound.keys() - {"Self"}))
        added = {one["name"]: f"T{number}" for number, one in numbered}
        return Scope(self.api, self.crate, self.bound | added)

    def generics(self, generics: Json) -> str:
        """Bounds read the same in the parameter list and in a `where` clause."""
        bounds: dict[str, list[Json]] = {}
        defaults: list[str] = []
        for one in parameters(generics):
            name, (kind, inner) = self.bound[one["name"]], tagged(one["kind"])
            bounds[name] = list(inner.get("bounds", []))
            if kind == "type" and inner["default"]:
                defaults.append(f"{name} = {self.type(inner['default'])}")
        for kind, inner in map(tagged, generics["where_predicates"]):
            # Without parameters, a bound always holds.
            if kind == "bound_predicate" and self.bound.keys() - {"Self"}:
                bounds.setdefault(self.type(inner["type"]), []).extend(inner["bounds"])
        listed = [f"{name}:{self.bounds(all)}".rstrip(":") for name, all in bounds.items()]
        return angled(listed + defaults)

    def bounds(self, bounds: list[Json]) -> str:
        found = ["'static" for one in bounds if one.get("outlives") == "'static"]
        for kind, inner in map(tagged, bounds):
            if kind == "trait_bound":
                found.append("?" * (inner["modifier"] == "maybe") + self.path(inner["trait"]))
        return "+".join(sorted(found))

    def call(self, inputs: list[Json], output: Json | None) -> str:
        result = self.type(output) if output else "()"
        return f"({', '.join(map(self.type, inputs))}) -> {result}".removesuffix(" -> ()")

    def path(self, path: Json) -> str:
        item = self.api.find(self.crate, path["id"])
        kind, inner = tagged(path["args"] or {"angle_bracketed": {"args": [], "constraints": []}})
        if kind == "parenthesized":
            return foreign(self.crate.definitions[path["id"]]) + self.call(**inner)
        if item and item.kind == "type_alias":
            given = [self.type(one) for one in inner["args"] if "lifetime" not in one]
            scope = Scope(self.api, item.crate, {})
            for one in parameters(item.body["generics"]):
                default = tagged(one["kind"])[1]["default"]
                scope.bound[one["name"]] = given.pop(0) if given else scope.type(default)
            return scope.type(item.body["type"])
        name = self.api.name(item) if item else foreign(self.crate.definitions[path["id"]])
        bindings = [f"{one['name']} = {self.type(one['binding'])}" for one in inner["constraints"]]
        return name + angled([*map(self.type, inner["args"]), *bindings])

    def type(self, value: Json) -> str:
        """Writes a type or a generic argument."""
        kind, inner = tagged(value)
        match kind:
            case "type" | "equality":
                return self.type(inner)
            case "lifetime":
                return inner if inner == "'static" else ""
            case "const":
                return self.bound.get(inner["expr"], inner["expr"])
            case "primitive" | "generic":
                return self.bound.get(inner, inner)
            case "resolved_path":
                return self.path(inner)
            case "tuple":
                return f"({', '.join(map(self.type, inner))})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {self.bound.get(inner['len'], inner['len'])}]"
            case "borrowed_ref" | "raw_pointer":
                sign = "*" if kind == "raw_pointer" else "&"
                lifetime = "'static " * (inner.get("lifetime") == "'static")
                return sign + lifetime + "mut " * inner["is_mutable"] + self.type(inner["type"])
            case "impl_trait" | "constraint":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                return "dyn " + "+".join(sorted(self.path(one["trait"]) for one in inner["traits"]))
            case "function_pointer":
                return "fn" + self.function(inner)
            case "qualified_path":
                return f"<{self.type(inner['self_type'])}>::{inner['name']}"
        raise ValueError(f"cannot write the type {value}")

    def function(self, body: Json) -> str:
        words = [word for word in ("async", "unsafe", "const") if body["header"][f"is_{word}"]]
        inputs = body["sig"]["inputs"]
        call = self.call([type for _, type in inputs], body["sig"]["output"])
        if inputs and inputs[0][0] == "self":
            call = call.replace(self.bound.get("Self", "Self"), "self", 1)
        return " ".join([call, *words])

    def line(self, path: str, item: Item, outer: str = "") -> str:
        """Describes an item that has no members. `outer` is the generics of its `impl`."""
        body = item.body
        if item.kind in ("function", "type_alias", "assoc_type"):
            scope = self.enter(body["generics"])
            head = f"{path}: {outer}{scope.generics(body['generics'])}"
            if item.kind == "function":
                return f"fn {head}{scope.function(body)}"
            meaning = scope.type(body["type"]) if body["type"] else scope.bounds(body["bounds"])
            return f"type {head}{meaning}".removesuffix(": ")
        if item.kind in ("constant", "assoc_const", "static"):
            kind = "static" if item.kind == "static" else "const"
            return f"{kind} {path}: " + self.type(body["type"]).replace("'static ", "")
        if item.kind == "use":
            return f"use {path}: {foreign(item.crate.definitions[body['id']])}"
        return f"{item.kind} {path}"


class Api(Workspace):
    def __init__(self, folder: Path, with_hidden: bool = False) -> None:
        super().__init__(folder)
        self.listed = list if with_hidden else shown
        modules = [] if with_hidden else [one for crate in self.crates for one in crate.internal]
        self.internal = {item for module in modules for _, item in self.walk("", module)}
        self.internal -= {item for _, item in self.paths}
        self.names: dict[Item, str] = {}
        self.pending: list[Item] = []
        self.lines: set[str] = set()
        paths = [(path, self.renamed(item) or item) for path, item in self.paths]
        for path, item in sorted(paths, key=lambda entry: self.rank(*entry)):
            if item.kind in TYPES:
                self.name(item, path)
        # Every path of a type, with the one that is written for it.
        self.written = {path: self.names[item] for path, item in paths if item.kind in TYPES}
        self.lines |= {f"use {path}: {name}" for path, name in self.written.items() if path != name}
        for path, item in paths:
            if item.kind not in TYPES:
                self.lines.add(Scope(self, item.crate, {}).line(path, item))
        while self.pending:
            self.lines.update(self.describe(self.pending.pop()))

    @staticmethod
    def rank(path: str, item: Item) -> tuple[bool, bool, int, str]:
        parts = path.split("::")
        return parts[0] != item.crate.root.name, parts[-1] != item.name, len(parts), path

    def name(self, item: Item, path: str = "") -> str:
        """A type that signatures expose, but that has no public path, is `CRATE::_::NAME`."""
        if item not in self.names:
            self.names[item] = path or f"{item.crate.root.name}::_::{item.name}"
            self.pending.append(item)
        return self.names[item]

    def renamed(self, item: Item) -> Item | None:
        """The type for which an alias is only another name."""
        path = item.kind == "type_alias" and item.body["type"].get("resolved_path")
        if not path or not (target := self.find(item.crate, path["id"])):
            return None
        given = path["args"]["angle_bracketed"]["args"] if path["args"] else []
        own = [{"type": {"generic": one["name"]}} for one in parameters(item.body["generics"])]
        if own != [one for one in given if "lifetime" not in one]:
            return None
        return target if target.kind in TYPES else self.renamed(target)

    def describe(self, item: Item) -> Iterator[str]:
        path, generics = self.names[item], item.body["generics"]
        scope = Scope(self, item.crate, {}).enter(generics)
        if item.kind != "trait":
            scope.bound["Self"] = path + angled(scope.bound.values())
        head = scope.generics(generics) + scope.bounds(item.body.get("bounds", []))
        yield f"{item.kind} {path}: {head}".removesuffix(": ")
        if item.kind == "struct":
            yield from fields(scope, path, item)
        elif item.kind == "enum":
            for variant in self.listed(item.children("variants")):
                yield f"variant {path}.{variant.name}: {tagged(variant.body['kind'])[0]}"
                if variant.body["kind"] != "plain":
                    yield from fields(scope, f"{path}.{variant.name}", variant)
            if item.is_exhaustive:
                yield exhaustive(path, item.children("variants"))
        else:
            members = item.children("items")
            yield from (scope.line(f"{path}.{one.name}", one) for one in self.listed(members))
            required = [m for m in members if not (m.body.get("has_body") or m.body.get("value"))]
            yield exhaustive(path, required)
        for block in self.listed(item.children("impls") + item.children("implementations")):
            if not block.body["blanket_impl"] and not block.body["is_negative"]:
                yield from self.implementation(path, block)

    def implementation(self, path: str, block: Item) -> Iterator[str]:
        ids = re.findall(r"'id': (\d+)", str([block.body["for"], block.body["trait"]]))
        if any(self.find(block.crate, int(id)) in self.internal for id in ids):
            return
        scope = Scope(self, block.crate, {}).enter(block.body["generics"])
        scope.bound["Self"] = owner = scope.type(block.body["for"])
        generics, members = scope.generics(block.body["generics"]), block.children("items")
        if not block.body["trait"]:
            members = self.listed(members)
            yield from (scope.line(f"{path}.{one.name}", one, generics) for one in members)
        elif (trait := scope.path(block.body["trait"])) not in IGNORED_TRAITS:
            types = [one for one in members if one.kind == "assoc_type"]
            bindings = sorted(f"{one.name} = {scope.type(one.body['type'])}" for one in types)
            yield f"impl{generics} {owner}: {trait}{angled(bindings)}"


def fields(scope: Scope, path: str, item: Item) -> Iterator[str]:
    public, is_all = item.fields()
    for one in scope.api.listed(public):
        yield f"field {path}.{one.name}: {scope.type(one.body)}"
    if is_all and item.is_exhaustive:
        yield exhaustive(path, public)


def exhaustive(path: str, members: list[Item]) -> str:
    return f"exhaustive {path}: {{{' '.join(sorted(one.name for one in members))}}}"


def key(line: str) -> str:
    return line.partition(": ")[0]


def dump(lines: Iterable[str]) -> str:
    """Sorts by path, and joins lines with the same key, such as the traits of a type."""
    text = ""
    for head, group in groupby(sorted(lines, key=lambda line: (key(line).split()[-1], line)), key):
        values = " | ".join(line.partition(": ")[2] for line in group)
        text += f"{head}: {values}".removesuffix(": ") + "\n"
    return text


def load(file: Path) -> Iterator[str]:
    for line in file.read_text().splitlines():
        head, colon, values = line.partition(": ")
        yield from (head + colon + value for value in values.split(" | "))


if __name__ == "__main__":
    print(dump(Api(Path(sys.argv[1])).lines), end="")
