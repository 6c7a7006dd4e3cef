"""Prints the types, bounds and signatures of rustdoc's JSON as Rust."""

from collections.abc import Callable, Iterable
from typing import Any

from .rust_build import Json


def tagged(value: Json | str) -> tuple[str, Any]:
    """The name and the content of a serialised enum variant."""
    [(kind, inner)] = [(value, None)] if isinstance(value, str) else value.items()
    return kind, inner


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


def declared(generics: Json) -> list[Json]:
    """The generic parameters, without those that stand for an `impl Trait` argument."""
    return [each for each in generics["params"] if not tagged(each["kind"])[1].get("is_synthetic")]


def binder(owner: Json) -> str:
    return f"for{angled(each['name'] for each in owner['generic_params'])} " if owner["generic_params"] else ""


class Syntax:
    def __init__(self, name: Callable[[int], str]) -> None:
        self.name = name

    def type(self, value: Json) -> str:
        kind, inner = tagged(value)
        match kind:
            case "primitive" | "generic":
                return "!" if inner == "never" else str(inner)
            case "resolved_path":
                return self.path(inner)
            case "tuple":
                return f"({', '.join(map(self.type, inner))}{',' * (len(inner) == 1)})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                target = self.type(inner["type"])
                if target.startswith("impl ") or target.startswith("dyn ") and " + " in target:
                    target = f"({target})"
                return f"&{inner['lifetime'] + ' ' if inner['lifetime'] else ''}{'mut ' * inner['is_mutable']}{target}"
            case "raw_pointer":
                return f"*{'mut' if inner['is_mutable'] else 'const'} {self.type(inner['type'])}"
            case "impl_trait":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                traits = [binder(each) + self.path(each["trait"]) for each in inner["traits"]]
                return f"dyn {' + '.join(filter(None, [*traits, inner['lifetime']]))}"
            case "function_pointer":
                return binder(inner) + self.signature(inner)
            case "qualified_path":
                owner = self.type(inner["self_type"])
                if inner["trait"] and inner["trait"]["path"]:
                    owner = f"<{owner} as {self.path(inner['trait'])}>"
                return f"{owner}::{inner['name']}{self.arguments(inner['args'])}"
        raise ValueError(f"unknown kind of type: {value}")

    def path(self, path: Json, *bindings: str) -> str:
        return self.name(path["id"]) + self.arguments(path["args"], *bindings)

    def arguments(self, arguments: Json | None, *bindings: str) -> str:
        if not arguments:
            return angled(bindings)
        kind, inner = tagged(arguments)
        if kind == "parenthesized":
            return f"({', '.join(map(self.type, inner['inputs']))}){self.result(inner['output'])}"
        parts = []
        for kind, value in map(tagged, inner["args"]):
            parts.append(value if kind == "lifetime" else value["expr"] if kind == "const" else self.type(value))
        for each in inner["constraints"]:
            kind, value = tagged(each["binding"])
            parts.append(each["name"] + (f" = {self.type(value['type'])}" if kind == "equality" else f": {self.bounds(value)}"))
        return angled([*parts, *bindings])

    def bounds(self, bounds: list[Json]) -> str:
        parts = []
        for kind, inner in map(tagged, bounds):
            if kind == "outlives":
                parts.append(inner)
            elif kind == "use":
                parts.append(f"use<{', '.join(tagged(each)[1] for each in inner)}>")
            else:
                parts.append(binder(inner) + "?" * (inner["modifier"] == "maybe") + self.path(inner["trait"]))
        return " + ".join(parts)

    def result(self, output: Json | None) -> str:
        return f" -> {self.type(output)}" if output else ""

    def signature(self, function: Json) -> str:
        qualifiers = "".join(f"{word} " for word in ("const", "async", "unsafe") if function["header"][f"is_{word}"])
        inputs = ["self: " * (name == "self") + self.type(value) for name, value in function["sig"]["inputs"]]
        return f"{qualifiers}fn({', '.join(inputs)}){self.result(function['sig']['output'])}"

    def generics(self, *scopes: Json) -> str:
        """` | <T> where T: Bound`, or nothing. Lifetimes are not declared."""
        names, predicates = [], []
        for scope in scopes:
            for each in declared(scope):
                name, (kind, inner) = each["name"], tagged(each["kind"])
                if kind == "const":
                    names.append(f"const {name}: {self.type(inner['type'])}")
                elif kind == "type":
                    names.append(name)
                    predicates += [f"{name}: {self.bounds([bound])}" for bound in inner["bounds"]]
                else:
                    predicates += [f"{name}: {other}" for other in inner["outlives"]]
            for kind, inner in map(tagged, scope["where_predicates"]):
                if kind == "lifetime_predicate":
                    predicates += [f"{inner['lifetime']}: {other}" for other in inner["outlives"]]
                else:
                    subject = binder(inner) + self.type(inner["type"])
                    predicates += [f"{subject}: {self.bounds([bound])}" for bound in inner["bounds"]]
        where = f" where {', '.join(sorted(predicates))}" if predicates else ""
        return f" | <{', '.join(names)}>{where}" if names or where else ""
