"""Parses a fact about a Rust library, and turns it into a program that compiles if the fact holds.

README.md lists the kinds of facts.
"""

import itertools
import re
from typing import NamedTuple

UNNAMEABLE = "<private>"
"""Starts the name of a type that no program can import."""
INTERNAL = "<internal>"
"""Starts the name of an item that belongs to an `internal` module."""
SEND = " is Send"
# The record has no path for these names.
PRELUDE = """
borrow::Cow boxed::Box clone::Clone cmp::Eq cmp::Ord cmp::PartialEq cmp::PartialOrd convert::AsRef convert::From
convert::Into default::Default fmt::Debug fmt::Display future::Future hash::Hash iter::IntoIterator iter::Iterator
marker::Copy marker::Send marker::Sized marker::Sync marker::Unpin ops::Drop ops::Fn ops::FnMut ops::FnOnce option::Option
panic::RefUnwindSafe panic::UnwindSafe path::Path path::PathBuf result::Result string::String sync::Arc time::Duration vec::Vec
""".split()
GRAMMAR = re.compile(
    r"(.+?) ((?:const |async |unsafe )*fn|mod|macro|use|struct|enum|type|const|static|field|literal|match|variant|impl"
    rf"|trait|member|requires|dyn)\b(?: (?!\|))?(.*?)(?: \| <(.*?)>(?: where (.*?))?)?({SEND})?"
)


class Fact(NamedTuple):
    subject: str
    kind: str
    detail: str
    generics: str
    bounds: str
    send: str

    @classmethod
    def parse(cls, line: str) -> "Fact":
        if not (match := GRAMMAR.fullmatch(line)):
            raise ValueError(f"not a fact about a Rust library: {line!r}")
        return cls(*match.groups(""))

    @property
    def path(self) -> str:
        return re.sub(r"<.*?>+", "", self.subject)

    @property
    def prevents_extension(self) -> bool:
        # A variant that wraps one value grows through the type of that value.
        has_fixed_fields = self.kind == "variant" and not re.fullmatch(r"\w+(\(_\)| \{ \.\. \})?", self.detail)
        return has_fixed_fields or self.kind in ("literal", "match")

    @property
    def has_opaque_result(self) -> bool:
        return self.kind.endswith("fn") and ("async" in self.kind or "impl " in split_signature(self.detail)[1])

    def program(self) -> str | None:
        """None if the fact has only one spelling, or no program can state it."""
        if any(marker in "".join(self) for marker in (UNNAMEABLE, INTERNAL)):
            return None
        numbers = itertools.count()
        subject = re.sub(r"'_\b", lambda _: f"'anonymous{next(numbers)}", self.subject)
        owner, name = re.split(r"::(?=\w+(?:<[\w, ]*>)?$)|$", subject, maxsplit=1)
        value = f"{owner.replace('<', '::<', 1)}::{name.replace('<', '::<')}"
        # Results are wrapped in a tuple, which prevents coercions. `*mut` also prevents subtyping.
        match self.kind:
            case "struct":
                return self._function(subject, f"({self.path} {{ .. }}: &Self)", "")
            case "enum":
                return self._function(subject, "(_: &Self)", "")
            case "type":
                return self._function(subject, f"(value: (*mut Self,)) -> (*mut {self.detail},)", "value")
            case "const" | "static":
                # A constant can be borrowed mutably, and a static cannot.
                body = f"let value = (&{value},); let _: (&{self.detail},) = value;"
                return self._function(owner, "()", body + f"let _ = &mut {value};" * (self.kind == "const"))
            case "field":
                place, _, expected = self.detail.partition(": ")
                *variant, field = place.split(".")
                pattern = f"{'::'.join([self.path, *variant])} {{ {field}: field, .. }}"
                body = f"let {pattern} = value else {{ loop {{}} }}; let result = (&raw mut *field,); result"
                return self._function(subject, f"(value: &mut Self) -> (*mut {expected},)", body)
            case "impl":
                trait = re.sub(r"(?<=&)(?!')|'_\b", "'elided ", self.detail)
                return self._function(subject, f"(value: Box<Self>) -> Box<impl {trait}>", "value")
        return self._call(owner, value) if self.kind.endswith("fn") else None

    def _call(self, owner: str, function: str) -> str:
        inputs, result = split_signature(self.detail)
        arguments = [f"argument{number}" for number in range(len(inputs))]
        call = f"{function}({', '.join(arguments)})"
        if "unsafe" in self.kind:
            call = f"unsafe {{ {call} }}"
        if inputs and inputs[0].startswith("self: "):
            inputs[0] = inputs[0].removeprefix("self: ")
            # A method's result borrows from its receiver. A free function has to say so.
            inputs[0] = re.sub(r"^&(?!')", "&'receiver ", inputs[0])
            if lifetime := re.match(r"&('\w+)", inputs[0]):
                result = re.sub(r"(?<=&)(?!')|'_\b", f"{lifetime[1]} ", result)
        parameters = ", ".join(f"{argument}: {each}" for argument, each in zip(arguments, inputs))
        body = f"let result = ({call}{'.await' * ('async' in self.kind)},); result"
        program = self._function(owner, f"({parameters}) -> ({result},)", body, kind=self.kind)
        if not self.send:
            return program
        # The result can only be Send if the caller's own types are.
        bounds = [f"{name}: Send + Sync" for name in self.generics.split(", ") if name.isidentifier()]
        parameters = parameters.replace("impl ", "impl Send + Sync + ")
        return f"{program} mod send {{ {self._function(owner, f'({parameters})', f'let _: &dyn Send = &{call};', *bounds)} }}"

    def _function(self, owner: str, signature: str, body: str, *bounds: str, kind: str = "fn") -> str:
        text = f"{signature} where {', '.join([*bounds, self.bounds])} {{ {body} }}"
        text = re.sub(r"\bSelf\b", owner, text)
        bound = re.findall(r"'\w+", " ".join(re.findall(r"for<.*?>", text)))
        lifetimes = sorted(set(re.findall(r"'\w+", text)) - {"'static", "'_", *bound})
        words = set(re.findall(r"\w+", text))
        imports = ", ".join(path for path in PRELUDE if path.partition("::")[2] in words)
        return f"use std::{{{imports}}}; {kind} probe<{', '.join([*lifetimes, self.generics])}>{text}"


def split_signature(signature: str) -> tuple[list[str], str]:
    """The inputs and the result of `(A, B) -> C`."""
    inputs, start, depth = [], 1, 0
    for token in re.finditer(r"->|[][()<>,]", signature):
        depth += (token[0] in "([<") - (token[0] in ")]>")
        if depth == 0 or (depth, token[0]) == (1, ","):
            inputs.append(signature[start : token.start()].strip())
            start = token.end()
        if depth == 0:
            break
    return list(filter(None, inputs)), signature[start:].removeprefix(" -> ") or "()"
