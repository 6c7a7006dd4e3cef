"""The first program of docs/guides/recipes.md builds and runs in projects outside the checkout."""

import os
import re
import shutil
import subprocess
import tomllib
from pathlib import Path

from harness.server import REPO

CRATES = [f"zooid-{name}" for name in ("proto", "sasl", "tls", "kerberos", "client", "recipes")]
MANIFEST = """
[package]
name = "outside"
version = "0.1.0"
edition = "2024"

[profile.dev]
debug = false

[dependencies]
zooid-client = {{ {source} }}
zooid-recipes = {{ {source} }}
tokio = {{ version = "1", features = ["full"] }}
"""


def run_first_program(folder, server, manifest, *options):
    project = Path(folder, "project")
    (project / "src").mkdir(parents=True)
    blocks = re.split(r"(?m)^```.*\n", Path(REPO, "docs/guides/recipes.md").read_text())
    program = next(block for block in blocks if "fn main" in block)
    (project / "src/main.rs").write_text(program.replace("localhost:2181", server.connect_string))
    (project / "Cargo.toml").write_text(manifest)
    # The tested versions of the dependencies.
    shutil.copy(Path(REPO, "Cargo.lock"), project)
    server.client().create("/app")
    target = os.environ.get("CARGO_TARGET_DIR", f"{REPO}/target")
    command = ["cargo", "run", "--quiet", "--manifest-path", project / "Cargo.toml", "--target-dir", target, *options]
    output = subprocess.check_output(command, text=True)
    assert re.search("nobody else has the lock.*NodeDataChanged.*this program leads", output, re.DOTALL), output


def test_outside_from_git(folder, server):
    """Uses the last commit, not the working tree."""
    run_first_program(folder, server, MANIFEST.format(source=f'git = "file://{REPO}"'))


def test_outside_from_packages(folder, server):
    # No registry has the crates, so a lock file in a package could not name them.
    command = ["cargo", "package", "--quiet", "--no-verify", "--exclude-lockfile", "--allow-dirty", "--target-dir", folder]
    subprocess.run([*command, *(f"--package={crate}" for crate in CRATES)], cwd=REPO, check=True)
    version = tomllib.loads(Path(REPO, "Cargo.toml").read_text())["workspace"]["package"]["version"]
    manifest = MANIFEST.format(source=f'version = "{version}"') + "[patch.crates-io]\n"
    for crate in CRATES:
        [package] = Path(folder, "package").glob(f"{crate}-*.crate")
        subprocess.run(["tar", "-xzf", package, "-C", folder], check=True)
        manifest += f'{crate} = {{ path = "../{package.stem}" }}\n'
    run_first_program(folder, server, manifest, "--offline")
