"""Tests the Rust check on a small workspace: records a release, changes the libraries, and reads the verdicts."""

import os
import re
import shutil
from pathlib import Path

import pytest
from harness.expect import Failure

from .area import RELEASED, REPO, execute, output
from .rust_api import Workspace, read_facts

# Each case is a module. `«old→new»` marks what changes after the release.
BREAKS = {
    "removed": "«pub fn f() {}→»",
    "hidden_alias_removed": "pub struct S(u8); «#[doc(hidden)] pub use S as Old;→»",
    "alias_redirected": "pub struct A(u8); pub struct B(u8); pub use «A→B» as Old;",
    "glob_shadowed": "pub struct S {} mod compat { pub use super::S as Old; } pub use compat::*; «→use std::fmt::Error as Old;»",
    "moved_and_changed": "«pub struct S { pub a: u8 }→#[doc(hidden)] pub use base::Grown as S;»",
    "macro_removed": "#[macro_export] macro_rules! m { () => {} } «pub use m;→»",
    "argument_type": "pub fn f(_: «u8→u16») {}",
    "argument_added": "pub fn f(«→_: u8») {}",
    "argument_lifetime": "pub fn f(_: &«→'static» str) {}",
    "result_coerces": "pub fn f() -> &'static «str→String» { loop {} }",
    "result_borrows": "pub fn f(_: &u8) -> &«'static→» u8 { loop {} }",
    "result_bound": "pub fn f() -> impl Copy «+ Ord→» {}",
    "receiver": "pub struct S(u8); impl S { pub fn f(&«→mut» self) {} }",
    "bound_added": "pub fn f<T«→: Copy»>(_: T) {}",
    "not_const": "pub «const→» fn f() {}",
    "now_unsafe": "pub «→unsafe» fn f() {}",
    "now_async": "pub «→async» fn f() {}",
    "future_not_send": "pub async fn f(_: impl Copy) { let _held = «0→std::rc::Rc::new(0)»; async {}.await }",
    "constant_type": "pub const C: «u8→u16» = 0;",
    "constant_now_static": "pub «const→static» C: u8 = 0;",
    "alias_type": "pub type T = «u8→u16»;",
    "default_parameter": "pub struct S<T = «u8→u16»>(T);",
    "field_type": "pub struct S { pub a: «u8→u16», b: u8 }",
    "field_private": "pub struct S { «pub→» a: u8, b: u8 }",
    "private_field_added": "pub struct S { pub a: u8, «→b: u8» }",
    "public_field_added": "pub struct S(pub u8, «→pub u8»);",
    "struct_non_exhaustive": "«→#[non_exhaustive]» pub struct S;",
    "struct_now_enum": "pub «struct S { a: u8 }→enum S { A }»",
    "enum_non_exhaustive": "«→#[non_exhaustive]» pub enum E { A }",
    "variant_added": "pub enum E { A, «→#[doc(hidden)] B» }",
    "variant_removed": "#[non_exhaustive] pub enum E { A, «B→» }",
    "variant_field_added": "#[non_exhaustive] pub enum E { A { a: u8, «→b: u8» } }",
    "variant_field_type": "pub enum E { A(«u8→u16») }",
    "required_method": "pub trait T { «→fn f(&self);» }",
    "default_removed": "pub trait T { fn f(&self)«{}→;» }",
    "trait_signature": "pub trait T { fn f(&«mut→» self) {} }",
    "supertrait": "pub trait T«→: Send» {}",
    "not_dyn": "pub trait T { «→fn f() {}» }",
    "derive_removed": "«#[derive(Clone)]→» pub struct S<T>(T);",
    "conversion_removed": "pub struct S(u8); «impl From<S> for u8 { fn from(_: S) -> u8 { 0 } }→»",
    "associated_type": "pub struct S(u8); impl Iterator for S { type Item = «u8→u16»; fn next(&mut self) -> Option<Self::Item> { None } }",
    "not_send": "pub struct S(«&'static u8→std::sync::MutexGuard<'static, u8>»);",
    "not_sync": "pub struct S(«std::sync::mpsc::Sender→std::sync::mpsc::Receiver»<u8>);",
    "unnameable": "mod inner { pub struct P(u8); } pub fn f(«→_: u8») -> inner::P { loop {} }",
}
COMPATIBLE = {
    "added": "«→pub fn f() {}»",
    "renamed": "pub struct «Old→New» { pub a: u8 } «→#[doc(hidden)] pub use New as Old;» pub fn f(_: «Old→New») {}",
    "moved": "«pub struct S { pub a: u8 }→#[doc(hidden)] pub use base::Same as S;»",
    "module_moved": "«pub mod m { pub enum E { A } }→pub use base::m;»",
    "generalised": "pub fn f(_: «String→impl Into<String>») {}",
    "bound_removed": "pub struct S<'a>(&'a u8); impl S<'_> { pub fn f<T«: Copy→»>(&self, _: &T) -> &u8 { self.0 } }",
    "now_const": "pub «→const» fn f() {}",
    "desugared": "pub «async fn f() {}→fn f() -> impl Future<Output = ()> { async {} }»",
    "respelled": "pub type N = u8; pub const C: «u8→N» = 0; pub enum E { A(«u8→N») } pub type M = «u8→N»;",
    "reordered": "pub struct S { «pub a: u8, pub b: u8→pub b: u8, pub a: u8» }",
    "opaque_grows": "pub struct S { a: u8, «→pub b: u8» }",
    "enum_grows": "#[non_exhaustive] pub enum E { #[non_exhaustive] A { a: u8, «→b: u8» }, «→B, C(u8)» }",
    "parameter_added": "pub struct S«(u8)→<T = u8>(T)»;",
    "provided_method": "pub trait T { «→fn f(&self) {}» }",
    "default_added": "pub trait T { fn f(&self)«;→{}» }",
    "derive_added": "«→#[derive(Clone)]» pub struct S(u8);",
    "extensible": "«→#[non_exhaustive] pub struct S { pub a: u8 }»",
}
FROZEN = {
    "new_struct": "«→pub struct S { pub a: u8 }»",
    "new_unit_struct": "«→pub struct S;»",
    "new_enum": "«→#[doc(hidden)] pub enum E { A }»",
    "new_variant": "#[non_exhaustive] pub enum E { A, «→B { a: u8 }» }",
    "new_tuple_variant": "#[non_exhaustive] pub enum E { A, «→B(u8, u8)» }",
}
BASE = "«→pub struct Same { pub a: u8 } pub struct Grown { pub a: u8, b: u8 } pub mod m { pub enum E { A } }»"
OLD, NEW = r"\1", r"\2"


class Project:
    """A repository with two libraries, a copy of this suite, and a release of the old version of `cases`."""

    def __init__(self, folder, cases, base=""):
        self.root, self.base = Path(folder).resolve(), base
        self.suite = self.root / RELEASED.parent.relative_to(REPO)
        shutil.copytree(RELEASED.parent, self.suite, ignore=shutil.ignore_patterns("*.txt"))
        shutil.copy(REPO / "interop/run", self.root / "interop")
        (self.root / "interop/harness").symlink_to(REPO / "interop/harness")
        self.write(self.suite / "unreleased.txt", "")
        self.write("Cargo.toml", '[workspace]\nresolver = "3"\nmembers = ["crates/*"]')
        for name, dependencies in (("base", ""), ("tiny", 'base.path = "../base"')):
            self.write(f"crates/{name}/Cargo.toml", f'[package]\nname = "{name}"\nedition = "2024"\n[dependencies]\n{dependencies}')
        self.build(cases, OLD)
        for name in ("harness", "pycache"):
            (self.root / "out" / name).symlink_to(Path(os.environ["INTEROP_OUT"], name))
        done = self.run("interop/run interface record rust")
        assert done.returncode == 0, done.stderr

    def write(self, path, text):
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def build(self, cases, version):
        modules = "".join(f"pub mod {name} {{ {source} }}\n" for name, source in cases.items())
        for name, source in (("base", self.base), ("tiny", modules)):
            self.write(f"crates/{name}/src/lib.rs", re.sub("«(.*?)→(.*?)»", version, source))
        messages = output("cargo", "build", "--offline", "--message-format=json-render-diagnostics", "--target-dir",
                          self.root / "target", "--manifest-path", self.root / "Cargo.toml", env={"RUSTC_WORKSPACE_WRAPPER": ""})
        self.write("out/interface/artifacts.json", messages)
        return self.workspace()

    def workspace(self):
        return Workspace(self.root, self.root, self.root / "out")

    def run(self, command):
        env = {"INTEROP_OUT": str(self.root / "out"), "INTEROP_INSTALLED": "interface"}
        return execute("env", "-C", self.root, *command.split(), env=env)


@pytest.fixture(scope="module")
def verdicts(module_folder):
    """The names of the cases with a broken fact, and of those with a frozen type."""
    cases = BREAKS | COMPATIBLE | FROZEN
    workspace = Project(Path(module_folder, "cases"), cases, BASE).build(cases, NEW)
    with pytest.raises(Failure, match="never be extended") as frozen:
        workspace.additions()
    assert "base::" not in str(frozen.value)
    return [set(re.findall(r"tiny::(\w+)", str(text))) for text in (workspace.broken(workspace.released()), frozen.value)]


@pytest.mark.parametrize("case", BREAKS | COMPATIBLE | FROZEN)
def test_verdict(verdicts, case):
    broken, frozen = verdicts
    assert (case in broken) == (case in BREAKS)
    assert case in BREAKS or (case in frozen) == (case in FROZEN)


def test_advised_command_updates_only_unreleased_facts(folder):
    cases = {"m": "pub fn «old→new»() {}"}
    project = Project(folder, cases)
    released = project.workspace().released()
    for version, difference, unreleased in ((NEW, "+", {"tiny::m::new fn()"}), (OLD, "-", set())):
        workspace = project.build(cases, version)
        with pytest.raises(Failure, match=re.escape(f"{difference} tiny::m::new")) as failure:
            workspace.check_additions()
        command = re.search("`(.*)`", str(failure.value))[1]
        assert project.run(command).returncode == 0
        workspace.check_additions()
        assert (workspace.released(), read_facts(workspace.unreleased_file)) == (released, unreleased)

    project.build({"m": "pub fn old() {} pub struct Frozen;"}, NEW)
    for refused in map(project.run, (command, "interop/run interface record rust")):
        assert refused.returncode == 1 and "tiny::m::Frozen" in refused.stderr


def test_release_moves_unreleased_facts(folder):
    cases = {"m": "«→pub fn new() {}»"}
    project = Project(folder, cases)
    workspace = project.build(cases, NEW)
    workspace.update()
    assert project.run("interop/run interface record rust").returncode == 0
    assert "tiny::m::new fn()" in workspace.released() and not read_facts(workspace.unreleased_file)


INTERNAL_BASE = """
pub struct Released(u8);
mod inner {
    pub struct Moved(u8);
    «→pub struct Request { pub a: u8 } impl Request { pub fn new() {} } pub enum Globbed { A }»
    «→pub struct Unnamed(u8); impl Unnamed { pub fn f() {} }»
}
«pub use inner::Moved;→»
#[doc(hidden)] pub mod internal {
    pub use crate::{Released, inner::Moved};
    «→pub use crate::inner::Request; pub mod nested { pub use crate::inner::Globbed; pub struct Defined(u8); }»
    «→pub trait Extension { fn f(&self) {} } impl Extension for Released {} impl<T> Extension for Vec<T> {}»
    «→impl From<Request> for Released { fn from(_: Request) -> Self { loop {} } }»
    «→pub fn f(_: Released, _: Request) -> crate::inner::Unnamed { loop {} }»
}
"""
EXPOSING = {
    "argument": "pub fn f(_: Option<&Request>) {}",
    "method": "pub struct S(u8); impl S { pub async fn f() -> nested::Globbed { loop {} } }",
    "field": "pub struct S { pub a: Request, b: u8 }",
    "variant": "#[non_exhaustive] pub enum E { A(Request) }",
    "alias": "pub type T = Request;",
    "bound": "pub fn f<T: Extension>() {}",
    "supertrait": "pub trait T: Extension {}",
    "target": "pub struct S(Request); impl std::ops::Deref for S { type Target = Request; fn deref(&self) -> &Request { &self.0 } }",
    "reexport": "pub use nested::Defined;",
}


def test_internal_items_are_neither_recorded_nor_exposed(folder):
    cases = {
        "private_field": "pub struct S(«u8→base::internal::Request»); «→impl base::internal::Extension for S {}»",
        "also_public": "pub fn f(_: base::internal::Released) {}",
        "internal": "«→pub use base::internal::*;»",
    }
    project = Project(folder, cases, INTERNAL_BASE)
    workspace = project.build(cases, NEW)
    assert not workspace.additions()
    assert {line.split()[0] for line in workspace.broken(workspace.released())} == {"base::Moved"}

    cases |= {name: f"use base::internal::*; {source}" for name, source in EXPOSING.items()}
    with pytest.raises(Failure, match="expose an item") as failure:
        project.build(cases, NEW).update()
    assert set(re.findall(r"tiny::(\w+)", str(failure.value))) == set(EXPOSING)


def test_unreadable_input_fails(folder):
    project = Project(folder, {})
    workspace = project.workspace()
    workspace.build.document = lambda _: {"format_version": 999}
    with pytest.raises(Failure, match="cannot read rustdoc's JSON.*999"):
        workspace.check_additions()
    project.write(workspace.build.files["tiny"], "damaged")
    with pytest.raises(Failure, match="cannot load a library"):
        workspace.build.errors({"import": "use tiny;"})
    project.write(workspace.unreleased_file, "nonsense")
    with pytest.raises(ValueError, match="not a fact"):
        read_facts(workspace.unreleased_file)
    project.write(workspace.artifacts, "")
    with pytest.raises(Failure, match="lacks libraries"):
        project.workspace().check_additions()
