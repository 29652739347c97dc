"""Writes the types, bounds and generic parameters of rustdoc's JSON in Rust."""

from dataclasses import dataclass, replace

from .library import Id, Json, Library, variant

# Stands before the name of a type or trait that has no path in our interfaces.
NO_PATH = "@"
# Rustdoc has the private paths of definitions. For most, `std::MODULE::NAME` is the public one.
DEEPER_MODULES = ["sync::atomic", "sync::mpsc", "os::fd", "os::unix::net"]


@dataclass(frozen=True)
class Syntax:
    library: Library
    crate: str
    # Collects our types without a path. A program can still use their fields and methods.
    reached: set[Id]
    # The replacements for `Self`, and for a lifetime that is left out.
    this: str = "Self"
    elided: str = "'_"

    def name(self, item: Id) -> str:
        ours = self.library.definition(item)
        if ours is not None:
            if ours in self.library.paths:
                return self.library.paths[ours][0]
            self.reached.add(ours)
            return f"{NO_PATH}{ours.crate}::{self.library[ours]['name']}"
        summary = self.library.summary(item)
        crate, *modules, name = summary["path"] if summary else [item.crate, "Private"]
        if crate in ("core", "alloc", "std"):
            deeper = (it for it in DEEPER_MODULES if "::".join(modules).startswith(it))
            return f"std::{next(deeper, modules[0])}::{name}"
        if crate in ("serde", "serde_core"):
            return f"serde::{modules[0]}::{name}"
        return f"{NO_PATH}{crate}::{name}"

    def path(self, path: Json) -> str:
        item = Id(self.crate, path["id"])
        ours = self.library.definition(item)
        if ours is not None and ours not in self.library.paths:
            alias = self.library[ours]["inner"].get("type_alias")
            if alias and not alias["generics"]["params"]:
                return replace(self, crate=ours.crate).type(alias["type"])
        return self.name(item) + self._arguments(path["args"])

    def type(self, value: Json) -> str:
        kind, it = variant(value or {"tuple": []})
        if kind == "resolved_path":
            return self.path(it)
        if kind in ("generic", "primitive"):
            return {"Self": self.this, "never": "!"}.get(it, str(it))
        if kind == "borrowed_ref":
            mutable = "mut " if it["is_mutable"] else ""
            return f"&{self._lifetime(it['lifetime'])} {mutable}{self.type(it['type'])}"
        if kind == "tuple":
            return "(" + "".join(self.type(part) + "," for part in it) + ")"
        if kind == "slice":
            return f"[{self.type(it)}]"
        if kind == "array":
            return f"[{self.type(it['type'])}; {it['len']}]"
        if kind == "impl_trait":
            return f"(impl {self._bounds(it)})"
        if kind == "dyn_trait":
            lifetimes = [self._lifetime(it["lifetime"])] if it["lifetime"] else []
            return "(dyn " + " + ".join([*map(self._trait, it["traits"]), *lifetimes]) + ")"
        if kind == "function_pointer":
            inputs = [each for _, each in it["sig"]["inputs"]]
            return self._binder(it) + "fn" + self._call(inputs, it["sig"]["output"])
        if kind == "qualified_path":
            owner = self.type(it["self_type"])
            if it["trait"] and it["trait"]["path"]:
                owner = f"<{owner} as {self.path(it['trait'])}>"
            return f"{owner}::{it['name']}{self._arguments(it['args'])}"
        raise LookupError(f"unknown kind of type: {kind}")

    def generics(self, generics: Json) -> tuple[list[str], list[str]]:
        """The parameters, and the conditions for `where`."""
        parameters, conditions = [], []
        for parameter in generics["params"]:
            name, (kind, it) = parameter["name"], variant(parameter["kind"])
            if kind == "const":
                parameters.append(f"const {name}: {self.type(it['type'])}")
            elif not it.get("is_synthetic"):
                parameters.append(name)
                bounds = self._bounds(it["bounds"]) if kind == "type" else "+".join(it["outlives"])
                conditions.append(f"{name}: {bounds}")
        for kind, it in map(variant, generics["where_predicates"]):
            if kind == "bound_predicate":
                bounded = self._binder(it) + self.type(it["type"])
                conditions.append(f"{bounded}: {self._bounds(it['bounds'])}")
            else:
                conditions.append(f"{it['lifetime']}: {' + '.join(it['outlives'])}")
        return parameters, [each for each in conditions if not each.endswith(": ")]

    def _lifetime(self, name: Json) -> str:
        return self.elided if name in (None, "'_") else str(name)

    def _call(self, inputs: Json, output: Json) -> str:
        inner = replace(self, elided="'_")
        return f"({', '.join(map(inner.type, inputs))}) -> {inner.type(output)}"

    def _binder(self, value: Json) -> str:
        names = [parameter["name"] for parameter in value["generic_params"]]
        return f"for<{', '.join(names)}> " if names else ""

    def _trait(self, bound: Json) -> str:
        maybe = "?" if bound.get("modifier") == "maybe" else ""
        return self._binder(bound) + maybe + self.path(bound["trait"])

    def _bounds(self, bounds: Json) -> str:
        return " + ".join(self._trait(it) if kind == "trait_bound" else self._lifetime(it)
                          for kind, it in map(variant, bounds) if kind != "use")

    def _arguments(self, arguments: Json) -> str:
        if not arguments:
            return ""
        form, content = variant(arguments)
        if form == "parenthesized":
            return self._call(content["inputs"], content["output"])
        parts = [self._lifetime(it) if kind == "lifetime" else
                 it["expr"] if kind == "const" else self.type(it)
                 for kind, it in map(variant, content["args"])]
        for constraint in content["constraints"]:
            kind, it = variant(constraint["binding"])
            rest = f" = {self.type(it['type'])}" if kind == "equality" else f": {self._bounds(it)}"
            parts.append(constraint["name"] + rest)
        return f"<{', '.join(parts)}>" if parts else ""
