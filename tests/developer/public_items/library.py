"""The crates of one release as rustdoc describes them, and the public paths of their items."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple, Optional

Json = Any

# An item is named after the first of these crates that exports it.
INTERFACES = ["quorate_raft", "quorate"]


class Id(NamedTuple):
    """Each crate has its own numbers, also for the items of other crates."""

    crate: str
    number: int


def variant(value: Json) -> tuple[str, Json]:
    """The name and the content of an enum in JSON."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


class Library:
    def __init__(self, folder: Path) -> None:
        self.crates = {file.stem: json.loads(file.read_bytes()) for file in folder.glob("*.json")}
        self.definitions = {
            (summary["kind"], *summary["path"]): Id(name, int(number))
            for name, crate in self.crates.items() for number, summary in crate["paths"].items()
            if summary["crate_id"] == 0 and number in crate["index"]}
        self.paths: dict[Id, list[str]] = {}
        for name in INTERFACES:
            if name in self.crates:
                found = set(self._walk(Id(name, self.crates[name]["root"]), name))
                for path, item in sorted(found):
                    self.paths.setdefault(item, []).append(path)

    def __getitem__(self, item: Id) -> Json:
        return self.crates[item.crate]["index"][str(item.number)]

    def summary(self, item: Id) -> Json:
        """The kind of an item, and the path of its definition. `None` if it is private."""
        return self.crates[item.crate]["paths"].get(str(item.number))

    def definition(self, item: Id) -> Optional[Id]:
        """The item in the crate that defines it, if that is one of ours."""
        summary = self.summary(item)
        if summary and summary["crate_id"] != 0:
            return self.definitions.get((summary["kind"], *summary["path"]))
        return item if str(item.number) in self.crates[item.crate]["index"] else None

    def _walk(self, module: Id, path: str) -> Iterator[tuple[str, Id]]:
        for name, item in self._children(module):
            yield f"{path}::{name}", item
            if "module" in self[item]["inner"]:
                yield from self._walk(item, f"{path}::{name}")

    def _children(self, module: Id) -> list[tuple[str, Id]]:
        named, from_globs = [], []
        for number in self[module]["inner"]["module"]["items"]:
            item = Id(module.crate, number)
            export = self[item]["inner"].get("use")
            if not export:
                named.append((self[item]["name"], item))
                continue
            target = self.definition(Id(module.crate, export["id"]))
            if target is None:
                raise LookupError(f"{module.crate} exports the unknown item {export['source']}")
            if export["is_glob"]:
                from_globs += self._children(target)
            else:
                named.append((export["name"], target))
        return named + [child for child in from_globs if child[0] not in dict(named)]
