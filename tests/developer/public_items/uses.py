"""Generates a line of Rust for each public item, which compiles only while it has its signature."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from .library import Id, Json, Library, variant
from .syntax import NO_PATH, Syntax

# Programs cannot name these traits, or hardly depend on them.
IGNORED_TRAITS = {"Freeze", "RefUnwindSafe", "StructuralPartialEq", "TrivialClone", "Unpin",
                  "UnsafeUnpin", "UnwindSafe", "Drop"}
WITHOUT_PATH = re.compile(NO_PATH + r"[\w:]+(<([^<>]|<[^<>]*>)*>)?")


class Name(NamedTuple):
    # The path of a module, a type or a trait.
    owner: str
    # `name`, `.field`, `.method()`, `+Trait`, or `{}` for all fields or variants at once.
    member: str


class Use(NamedTuple):
    name: Name
    # With `NO_PATH` in it, it cannot be compiled, but only be compared.
    code: str
    # Whether the owner is a module.
    is_path: bool = False


def _inferred(text: str) -> str:
    """A type in the body of a function, where the compiler fills in what has no path."""
    return "_" if re.search(rf"\(impl |\(dyn .*{NO_PATH}", text) else WITHOUT_PATH.sub("_", text)


def _arguments(parameters: Sequence[str]) -> str:
    return "<" + ", ".join(it.removeprefix("const ").split(":")[0] for it in parameters) + ">"


@dataclass(frozen=True)
class Scope:
    """The generic parameters around an item."""

    syntax: Syntax
    parameters: Sequence[str] = ()
    conditions: Sequence[str] = ()

    def item(self, number: int) -> Json:
        return self.syntax.library[Id(self.syntax.crate, number)]

    def within(self, generics: Json) -> "Scope":
        parameters, conditions = self.syntax.generics(generics)
        return Scope(self.syntax, [*self.parameters, *parameters], [*self.conditions, *conditions])

    def of(self, this: str) -> "Scope":
        return replace(self, syntax=replace(self.syntax, this=this))

    def function(self, inputs: str, body: str, output: str = "()") -> str:
        parameters = sorted(["'this", *self.parameters], key=lambda it: not it.startswith("'"))
        conditions = " where " + ", ".join(self.conditions) if self.conditions else ""
        return f"fn f<{', '.join(parameters)}>({inputs}) -> {output}{conditions} {{ {body} }}"

    def value(self, kind: Json) -> str:
        is_default = variant(kind)[0] == "generic" and not self.parameters
        return "any()" if is_default else f"any::<{_inferred(self.syntax.type(kind))}>()"


def _calls(outer: Scope, name: Name, prefix: str, function: Json) -> Iterator[Use]:
    """A call by the path, and for a method one with a dot. Either can break without the other."""
    inputs, has_path = function["sig"]["inputs"], NO_PATH not in name.owner
    is_method = bool(inputs) and inputs[0][0] == "self"
    if not is_method and not has_path:
        return
    scope = outer.within(function["generics"])
    of_self = scope.syntax
    if is_method and "borrowed_ref" in inputs[0][1]:
        of_self = replace(of_self, elided=inputs[0][1]["borrowed_ref"]["lifetime"] or "'this")
    declared, passed = [], []
    for number, (label, kind) in enumerate(inputs):
        text = (of_self if label == "self" else scope.syntax).type(kind)
        if NO_PATH in text and "(impl " not in text and label != "self":
            passed.append(scope.value(kind))
        else:
            declared.append(f"mut a{number}: {text}")
            passed.append(f"a{number}")
    output = of_self.type(function["sig"]["output"])
    own = [it for it in scope.parameters[len(outer.parameters):] if not it.startswith("'")]
    called = name.member + ("::" + _arguments(own) if own else "")
    calls = {name.member: f"{prefix}::{called}({', '.join(passed)})"} if has_path else {}
    if is_method:
        calls[f".{name.member}()"] = f"a0.{called}({', '.join(passed[1:])})"
    for member, call in calls.items():
        if NO_PATH in output or len(declared) < len(passed):
            expected = _inferred(output) if has_path else output
            code = scope.function(", ".join(declared), f"let _: {expected} = {call};")
        else:
            code = scope.function(", ".join(declared), call, output)
            code = "const " + code if function["header"]["is_const"] else code
        yield Use(Name(name.owner, member), code)


def _item(scope: Scope, name: Name, prefix: str, item: Json) -> Iterator[Use]:
    (kind, it), path = variant(item["inner"]), f"{prefix}::{name.member}"
    if kind == "function":
        yield from _calls(scope, name, prefix, it)
    elif kind in ("constant", "assoc_const", "static"):
        # A table such as `COMMANDS` can gain rows.
        expected = re.sub(r"; \w+\]$", "; _]", _inferred(scope.syntax.type(it["type"])))
        yield Use(name, scope.function("", f"let _: &{expected} = &{path};"))
    elif kind == "assoc_type":
        arguments = _arguments(scope.syntax.generics(it["generics"])[0])
        yield Use(name, scope.within(it["generics"]).function(f"_: &{path}{arguments}", ""))
    elif kind == "type_alias":
        inner = scope.within(it["generics"])
        body = f"let _: {_inferred(inner.syntax.type(it['type']))} = it;"
        yield Use(name, inner.function(f"it: {path}{_arguments(inner.parameters)}", body))
    else:
        yield Use(name, f"use {path} as _;")


def _fields(scope: Scope, shape: Json) -> tuple[list[Json], bool]:
    """The public fields of a struct or a variant, and whether it has no others."""
    kind, it = variant(shape)
    numbers = it if kind == "tuple" else it["fields"] if it else []
    has_private = None in numbers or isinstance(it, dict) and it["has_stripped_fields"]
    return [scope.item(number) for number in numbers if number is not None], not has_private


def _literal(scope: Scope, path: str, shape: Json) -> str:
    values = {field["name"]: scope.value(field["inner"]["struct_field"])
              for field in _fields(scope, shape)[0]}
    if variant(shape)[0] == "tuple":
        path += f"({', '.join(values.values())})"
    elif not isinstance(shape, str):
        path += " { " + ", ".join(f"{name}: {value}" for name, value in values.items()) + " }"
    return scope.function(f"mut it: {scope.syntax.this}", f"it = {path};")


def _contents(scope: Scope, owner: str, item: Json) -> Iterator[Use]:
    """The fields of a struct, or the variants of an enum."""
    (kind, it), argument = variant(item["inner"]), f"it: &{scope.syntax.this}"
    # docs/embedding.md lets the types in the hidden paths grow.
    is_closed = owner.startswith("quorate_raft::") and "non_exhaustive" not in item["attrs"]
    if kind == "enum":
        # A program needs the path to name a variant.
        variants = [scope.item(number) for number in it["variants"] if NO_PATH not in owner]
        for each in variants:
            code = _literal(scope, f"{owner}::{each['name']}", each["inner"]["variant"]["kind"])
            yield Use(Name(owner, each["name"]), code)
        if is_closed:
            arms = "".join(f"{owner}::{each['name']} {{ .. }} => (), " for each in variants)
            yield Use(Name(owner, "{}"), scope.function(argument, f"match it {{ {arms}}}"))
        return
    fields, are_all = _fields(scope, it["kind"])
    for field in fields:
        expected = _inferred(scope.syntax.type(field["inner"]["struct_field"]))
        body = f"let _: *const {expected} = &raw const it.{field['name']};"
        yield Use(Name(owner, "." + field["name"]), scope.function(argument, body))
    if is_closed and are_all:
        yield Use(Name(owner, "{}"), _literal(scope, owner, it["kind"]))


def _implementation(outer: Scope, owner: str, block: Json) -> Iterator[Use]:
    trait = block["trait"] and block["trait"]["path"].split("::")[-1]
    if block["blanket_impl"] or block["is_negative"] or trait in IGNORED_TRAITS:
        return
    this = replace(outer.syntax, elided="'owner").type(block["for"])
    scope = Scope(outer.syntax, ["'owner"]).of(this).within(block["generics"])
    if not trait:
        # Programs write the plain path, which can become ambiguous if the type gains parameters.
        prefix = owner if all(it.startswith("'") for it in outer.parameters) else f"<{this}>"
        for item in map(scope.item, block["items"]):
            yield from _item(scope, Name(owner, item["name"]), prefix, item)
        return
    if block["is_synthetic"]:
        scope = replace(scope, conditions=[*scope.conditions, *outer.conditions])
    bound = replace(scope.syntax, elided="'owner").path(block["trait"])
    code = scope.function(f"it: &'this {this}", "it", f"&'this (impl {bound} + ?Sized)")
    yield Use(Name(owner, "+" + trait), code)


def _members(syntax: Syntax, definition: Id) -> Iterator[Use]:
    item, owner = syntax.library[definition], syntax.name(definition)
    kind, it = variant(item["inner"])
    if kind not in ("struct", "enum", "trait"):
        return
    scope = Scope(syntax).within(it["generics"])
    this = owner + _arguments(scope.parameters)
    if kind == "trait":
        scope = Scope(syntax, [*scope.parameters, "This"], [*scope.conditions, f"This: {this}"])
        for member in map(scope.item, it["items"]):
            name = Name(owner, member["name"])
            yield from _item(scope.of("This"), name, f"<This as {this}>", member)
        return
    for path in syntax.library.paths.get(definition, [])[1:]:
        code = scope.function(f"it: {path}{_arguments(scope.parameters)}", "it", this)
        yield Use(Name(*path.rsplit("::", 1)), code)
    has_defaults = all(variant(each["kind"])[1].get("default") for each in it["generics"]["params"])
    yield from _contents(Scope(syntax).of(owner) if has_defaults else scope.of(this), owner, item)
    for block in map(scope.item, it["impls"]):
        yield from _implementation(scope, owner, block["inner"]["impl"])


def uses_of(library: Library) -> set[Use]:
    uses: set[Use] = set()
    reached, visited = set(library.paths), set[Id]()
    while reached != visited:
        for item in reached - visited:
            visited.add(item)
            syntax = Syntax(library, item.crate, reached)
            for path in library.paths.get(item, []):
                name = Name(*path.rsplit("::", 1))
                found = _item(Scope(syntax), name, name.owner, library[item])
                uses.update(use._replace(is_path=True) for use in found)
            uses.update(_members(syntax, item))
    return uses
