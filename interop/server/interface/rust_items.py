"""Derives the facts about a set of libraries from rustdoc's JSON."""

import heapq
import re
from collections.abc import Iterator
from itertools import chain
from typing import Any, NamedTuple

from harness.expect import Failure

from .rust_build import Build, Json
from .rust_fact import INTERNAL, PRELUDE, SEND, UNNAMEABLE, Fact
from .rust_syntax import Syntax, angled, declared, tagged

FORMAT_VERSION = 57
# The compiler implements them, and stable Rust cannot name them.
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}
# Encloses the definition path of a third-party item until its importable path is known.
FOREIGN = re.compile(r"`(.*?)`")


class Definition(NamedTuple):
    """Identifies an item in all documents. The path may lead through private modules."""

    path: str
    kind: str


def discover(build: Build, released: set[str]) -> set[str]:
    documents = {crate: build.document(crate) for crate in build.libraries}
    recorded = {fact.path for fact in map(Fact.parse, released) if fact.kind != "use"}
    try:
        exports = Exports(documents, recorded)
        facts = set(exports.facts())
    except (LookupError, TypeError, ValueError) as error:
        versions = {document.get("format_version") for document in documents.values()}
        raise Failure(
            f"cannot read rustdoc's JSON of format {versions}: {error!r}. {__file__} was written for format {FORMAT_VERSION}: "
            "extend it, or use the Rust version of .github/workflows/test.yml"
        ) from error
    # Rustdoc omits private items, although they shadow the names of a glob import.
    shadowed = build.errors({path: f"use {path};" for path in chain(dict(exports.aliases), *exports.paths.values())})
    facts = {line for line in facts if Fact.parse(line).path not in shadowed}
    return mark_send(build, name_foreign_items(build, facts))


def name_foreign_items(build: Build, facts: set[str]) -> set[str]:
    """Names each third-party item by the innermost enclosing module that exports it."""
    candidates = {}
    for path in {path for fact in facts for path in FOREIGN.findall(fact)}:
        *modules, name = re.sub(r"^(core|alloc)::", "std::", path).split("::")
        candidates[path] = ["::".join([*modules[:length], name]) for length in range(len(modules), 0, -1)] or [name]
    errors = build.errors({path: f"use {path};" for paths in candidates.values() for path in paths})
    names = {}
    for path, paths in candidates.items():
        name = next((each for each in paths if each not in errors), UNNAMEABLE + paths[-1])
        names[path] = name.rpartition("::")[2] if name.removeprefix("std::") in PRELUDE else name
    return {FOREIGN.sub(lambda match: names[match[1]], fact) for fact in facts}


def mark_send(build: Build, facts: set[str]) -> set[str]:
    """A signature does not show whether a future can be spawned, so rustc decides."""
    opaque = {line: Fact.parse(line + SEND).program() for line in facts if Fact.parse(line).has_opaque_result}
    programs = {line: program for line, program in opaque.items() if program}
    send = programs.keys() - build.errors(programs).keys()
    return {line + SEND * (line in send) for line in facts}


class Exports:
    """Finds the public paths of all items. An item is described under one path, and the others are aliases.

    A recorded path takes precedence, so that a move or a rename adds one alias and changes no other fact.
    A path through a crate's `internal` module is not public.
    """

    def __init__(self, documents: dict[str, Json], recorded: set[str]) -> None:
        self.documents = {crate: Document(document, self) for crate, document in documents.items()}
        self.items = {
            document.definition(item["id"]): (document, item)
            for document in self.documents.values()
            for number, item in document.index.items()
            if item["crate_id"] == 0 and number in document.paths
        }
        self.paths: dict[Definition, list[str]] = {}
        self.aliases: list[tuple[str, Definition]] = []
        self.internal: set[Definition] = set()
        queue = [((False, False, False, 0), crate, Definition(crate, "module")) for crate in sorted(documents)]
        while queue:
            _, path, definition = heapq.heappop(queue)
            if path.partition("::")[2] == "internal":
                self.add_internal(definition)
                continue
            if definition not in self.items or definition in self.paths and path not in recorded:
                self.aliases.append((path, definition))
                continue
            self.paths.setdefault(definition, []).append(path)
            for name, child in self.children(*self.items[definition]) if definition.kind == "module" else ():
                parts = child.path.split("::")
                is_renamed, is_reexported = name != parts[-1], path.split("::")[0] != parts[0]
                rank = (f"{path}::{name}" not in recorded, is_reexported, is_renamed, path.count("::"))
                heapq.heappush(queue, (rank, f"{path}::{name}", child))

    def add_internal(self, definition: Definition) -> None:
        if definition in self.items and definition not in self.internal:
            self.internal.add(definition)
            for _, child in self.children(*self.items[definition]) if definition.kind == "module" else ():
                self.add_internal(child)

    def children(self, document: "Document", module: Json) -> set[tuple[str, Definition]]:
        named, globbed = set(), set()
        for number in module["inner"]["module"]["items"]:
            name, kind, inner = document.item(number)
            if kind != "use":
                named.add((name, document.definition(number)))
            elif inner["is_glob"] and (local := document.index.get(str(inner["id"]))):
                globbed |= self.children(document, local)
            elif inner["is_glob"]:
                globbed |= self.children(*self.items[document.definition(inner["id"])])
            else:
                named.add((inner["name"], document.definition(inner["id"])))
        # An item shadows a glob import, but a function may share its name with a module.
        taken = {(name, child.kind == "function") for name, child in named}
        return named | {(name, child) for name, child in globbed if (name, child.kind == "function") not in taken}

    def name(self, definition: Definition) -> str:
        if definition in self.paths:
            return self.paths[definition][0]
        if definition in self.internal:
            return INTERNAL + definition.path
        is_own = definition.path.partition("::")[0] in self.documents
        return UNNAMEABLE + definition.path if is_own else f"`{definition.path}`"

    def facts(self) -> Iterator[str]:
        yield from (f"{path} use {self.name(definition)}" for path, definition in self.aliases)
        for definition, paths in self.paths.items():
            document, item = self.items[definition]
            for path in paths:
                yield from document.describe(path, item)
                # Its definition exists only with the feature.
                if definition.path.split("::")[1:2] == ["internal"]:
                    yield f"{path} use {INTERNAL}{definition.path}"
        for document in self.documents.values():
            for item in document.index.values():
                if item["crate_id"] == 0 and (impl := item["inner"].get("impl")):
                    yield from document.implementation(impl)


class Document:
    """Describes the items of one library."""

    def __init__(self, document: Json, exports: Exports) -> None:
        self.index: Json = document["index"]
        self.paths: Json = document["paths"]
        self.syntax = Syntax(lambda number: exports.name(self.definition(number)))

    def definition(self, number: int) -> Definition:
        summary = self.paths[str(number)]
        return Definition("::".join(summary["path"]), summary["kind"])

    def item(self, number: int) -> tuple[str, str, Any]:
        item = self.index[str(number)]
        return item["name"], *tagged(item["inner"])

    def describe(self, path: str, item: Json) -> Iterator[str]:
        kind, inner = tagged(item["inner"])
        match kind:
            case "module":
                yield f"{path} mod"
            case "macro":
                yield f"{path} macro"
            case "function" | "constant" | "static":
                yield path + self.value(kind, inner)
            case "struct" | "enum" | "type_alias" | "trait":
                yield from self.type(path, item)
            case _:
                raise ValueError(f"{path} is an unknown kind of item: {kind}")

    def value(self, kind: str, inner: Json, *scopes: Json) -> str:
        """What follows the name of a function or a constant."""
        if kind != "function":
            return f" {'static' if kind == 'static' else 'const'} {self.syntax.type(inner['type'])}{self.syntax.generics(*scopes)}"
        names = angled(each["name"] for each in declared(inner["generics"]) if "lifetime" not in each["kind"])
        return f"{names} {self.syntax.signature(inner)}{self.syntax.generics(*scopes, inner['generics'])}"

    def type(self, path: str, item: Json) -> Iterator[str]:
        kind, inner = tagged(item["inner"])
        defaults = {each["name"]: each["kind"].get("type", {}).get("default") for each in declared(inner["generics"])}
        subject, generics = path + angled(defaults), self.syntax.generics(inner["generics"])
        if any(defaults.values()):
            full = angled(self.syntax.type(default) if default else name for name, default in defaults.items())
            yield f"{path}{angled(name for name in defaults if not defaults[name])} type {path}{full}{generics}"
        if kind == "type_alias":
            yield f"{subject} type {self.syntax.type(inner['type'])}{generics}"
        elif kind == "trait":
            yield f"{subject} trait {'unsafe ' * inner['is_unsafe']}{self.syntax.bounds(inner['bounds'])}".rstrip() + generics
            yield from self.trait(path, inner)
        elif kind == "struct":
            yield f"{subject} struct{generics}"
            pattern, fields = self.fields(item)
            yield from (f"{subject} field {field}{generics}" for field in fields)
            if ".." not in pattern:
                yield f"{path} literal{pattern}"
        else:
            yield f"{subject} enum{generics}"
            patterns = []
            for variant in (self.index[str(number)] for number in inner["variants"]):
                pattern, fields = self.fields(variant)
                patterns.append(variant["name"] + pattern)
                yield from (f"{subject} field {variant['name']}.{field}{generics}" for field in fields)
            if "non_exhaustive" in item["attrs"]:
                yield from (f"{path} variant {pattern}" for pattern in patterns)
            else:
                yield f"{path} match {', '.join(sorted(patterns))}".rstrip()

    def fields(self, item: Json) -> tuple[str, list[str]]:
        """The most specific pattern for a struct or a variant, and its public fields with their types."""
        shape, inner = tagged(tagged(item["inner"])[1]["kind"])
        numbers = inner if shape == "tuple" else inner["fields"] if inner else []
        fields = [self.item(number) for number in numbers if number is not None]
        has_private_fields = None in numbers if shape == "tuple" else inner and inner["has_stripped_fields"]
        if has_private_fields or "non_exhaustive" in item["attrs"]:
            pattern = " { .. }"
        elif shape == "tuple":
            pattern = f"({', '.join('_' * len(fields))})"
        else:
            pattern = f" {{ {', '.join(sorted(name for name, _, _ in fields))} }}" if inner else ""
        return pattern, [f"{name}: {self.syntax.type(value)}" for name, _, value in fields]

    def trait(self, path: str, trait: Json) -> Iterator[str]:
        required = []
        for name, kind, inner in map(self.item, trait["items"]):
            if kind == "assoc_type":
                yield f"{path} member {name} type {self.syntax.bounds(inner['bounds'])}".rstrip()
            else:
                yield f"{path} member {name}{self.value(kind, inner)}"
            if not (inner.get("has_body") or inner.get("value")):
                required.append(name)
        yield f"{path} requires {' '.join(sorted(required))}".rstrip()
        if trait["is_dyn_compatible"]:
            yield f"{path} dyn"

    def implementation(self, impl: Json) -> Iterator[str]:
        # A blanket implementation is described once, where it is declared.
        if impl["is_negative"] or impl["blanket_impl"]:
            return
        owner, members = self.syntax.type(impl["for"]), list(map(self.item, impl["items"]))
        # A program cannot use an implementation without the types and the trait in its header.
        if INTERNAL in owner or impl["trait"] and INTERNAL in self.syntax.path(impl["trait"]):
            return
        if not impl["trait"]:
            for name, kind, inner in members:
                value = self.value(kind, inner, impl["generics"])
                if "'_" not in owner:
                    value = re.sub(rf"{re.escape(owner)}(?![\w<])", "Self", value)
                yield f"{owner}::{name}{value}"
        elif impl["trait"]["path"].rpartition("::")[2] not in UNSTABLE_TRAITS:
            types = sorted(f"{name} = {self.syntax.type(inner['type'])}" for name, kind, inner in members if kind == "assoc_type")
            yield f"{owner} impl {self.syntax.path(impl['trait'], *types)}{self.syntax.generics(impl['generics'])}"
