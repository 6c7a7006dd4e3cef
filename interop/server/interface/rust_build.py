"""Runs rustdoc and rustc against the libraries that Cargo has already built."""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.expect import require

from .area import execute, output

Json = dict[str, Any]

# They expose hooks and fixtures for this repository's tests.
TEST_FEATURES = {"mutations", "testing"}
UNSTABLE = {"RUSTC_BOOTSTRAP": "1"}
LOAD_ERRORS = {"E0460", "E0461", "E0463", "E0464", "E0514", "E0786"}


def library_file(artifact: Json) -> str:
    """Prefers the metadata, which Cargo does not link into another directory."""
    files: list[str] = artifact["filenames"]
    return next((file for file in files if file.endswith(".rmeta")), files[0])


@dataclass
class Library:
    source: str
    features: list[str]
    dependencies: dict[str, str]
    """Compiled files by crate name."""


@dataclass
class Build:
    libraries: dict[str, Library]
    """The libraries in `crates/`, by crate name."""
    files: dict[str, str]
    """All compiled libraries by crate name. A signature may name an indirect dependency."""
    directories: list[Path]
    """Those of all compiled libraries. Each has its own."""
    folder: Path

    @classmethod
    def load(cls, repo: Path, artifacts: Path, folder: Path) -> "Build":
        """`artifacts` holds the JSON messages of `cargo build`."""
        require(artifacts.exists(), f"{artifacts} is missing: run `interop/run --install interface`")
        messages = map(json.loads, artifacts.read_text().splitlines())
        compiled = [
            each
            for each in messages
            if each["reason"] == "compiler-artifact" and {"lib", "rlib", "proc-macro"} & set(each["target"]["kind"])
        ]
        own = {each["package_id"]: each for each in compiled if repo / "crates" in Path(each["manifest_path"]).resolve().parents}
        missing = set(repo.glob("crates/*/src/lib.rs")) - {Path(each["target"]["src_path"]).resolve() for each in own.values()}
        require(own and not missing, f"{artifacts} lacks libraries of {repo}: {sorted(map(str, missing))}")
        # Cargo builds some packages again for macros. Only a library's own list of dependencies tells the copies apart.
        linked = "".join(output("rustc", "-Zls=root", library_file(each), env=UNSTABLE) for each in own.values())
        compiled.sort(key=lambda each: Path(library_file(each)).stem.removeprefix("lib") in linked)
        built = {each["package_id"]: library_file(each) for each in compiled}
        metadata = output("cargo", "metadata", "--locked", "--format-version=1", "--filter-platform=host-tuple",
                          f"--manifest-path={repo}/Cargo.toml")
        libraries, files = {}, {each["target"]["name"]: library_file(each) for each in compiled}
        for node in json.loads(metadata)["resolve"]["nodes"]:
            if library := own.get(node["id"]):
                dependencies = {
                    each["name"]: built[each["pkg"]]
                    for each in node["deps"]
                    if each["pkg"] in built and any(use["kind"] is None for use in each["dep_kinds"])
                }
                target = library["target"]
                libraries[target["name"]] = Library(target["src_path"], library["features"], dependencies)
                # Of several versions of a crate, signatures name the direct dependency.
                files |= dependencies
        return cls(libraries, files, sorted({Path(library_file(each)).parent for each in compiled}), folder)

    def document(self, crate: str) -> Json:
        """Rustdoc's JSON. It includes hidden items, because released aliases are hidden."""
        library = self.libraries[crate]
        features = [f'--cfg=feature="{name}"' for name in library.features if name not in TEST_FEATURES]
        text = output("rustdoc", library.source, "--crate-name", crate, "-Zunstable-options", "--output-format=json",
                      "--document-hidden-items", "--output=-", *features, *self._flags(library.dependencies),
                      env=UNSTABLE | {"CARGO_PKG_VERSION": "0.0.0"})
        document: Json = json.loads(text)
        return document

    def errors(self, programs: Mapping[str, str]) -> dict[str, str]:
        """Compiles one-line programs, and returns an error by the key of each that fails."""
        if not programs:
            return {}
        keys = sorted(programs)
        source = "\n".join(f"mod line{number} {{ {programs[key]} }}" for number, key in enumerate(keys))
        # To suggest a fix for an error, rustc loads every crate that it is given.
        externs = {name: self.files[name] for name in self.files.keys() & re.findall(r"\w+", source)}
        done = execute("rustc", "-", "--crate-type=lib", "--emit=metadata", "--error-format=json", "--out-dir", self.folder,
                       *self._flags(externs), stdin=source)
        if done.returncode == 0:
            return {}
        errors: dict[str, str] = {}
        for error in (json.loads(line) for line in done.stderr.splitlines() if line.startswith("{")):
            is_unreadable = (error["code"] or {}).get("code") in LOAD_ERRORS or "extern location" in error["message"]
            require(not is_unreadable, f"rustc cannot load a library: {error['message']}")
            for span in error["spans"]:
                if error["level"] == "error" and span["is_primary"] and span["file_name"] == "<anon>":
                    errors.setdefault(keys[span["line_start"] - 1], error["message"])
        require(errors, f"rustc exited with {done.returncode}: {done.stderr[-2000:]}")
        # An error can end the compilation early, so only a successful run shows that the others compile.
        return errors | self.errors({key: programs[key] for key in keys if key not in errors})

    def _flags(self, externs: dict[str, str]) -> list[str]:
        search = [f"-Ldependency={path}" for path in self.directories]
        return ["--edition=2024", "--cap-lints=allow", *search, *(f"--extern={name}={file}" for name, file in externs.items())]
