"""The artifacts are reproducible, and `cargo install` works."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from harness.expect import note, same
from harness.server import INTEROP_OUT, REPO, Server

from .dist import DIST, XTASK, XTASK_ENVIRONMENT, build_xtask, pack, zooid_only
from .machine import run

pytestmark = zooid_only

if not DIST:

    @pytest.mark.full
    def test_packing_is_reproducible(artifacts, pytestconfig):
        sums = [Path(folder, "SHA256SUMS").read_text() for folder in (artifacts, pack(pytestconfig, "repeated"))]
        same(sums[1], sums[0], "checksums of a second run")
        run(["sha256sum", "--check", "--strict", "SHA256SUMS"], cwd=artifacts)
        note("%d files" % len(sums[0].splitlines()))


@pytest.mark.slow
def test_release_build_is_reproducible(folder):
    """MACHINE=amd64 selects one architecture. DIST replaces the first build, and must be from the checked-out commit."""
    machine = os.environ.get("MACHINE", "")

    def build(name):
        out, work = f"{folder}/{name}", f"{folder}/build-{name}"
        command = [XTASK, "dist", *(["--machine", machine] if machine else []), "--out", out, "--build", work]
        subprocess.run(command, env=os.environ | XTASK_ENVIRONMENT, check=True)
        shutil.rmtree(work)
        return out

    build_xtask()
    builds = {"one": DIST or build("one"), "two": build("two")}
    first, second = (Path(out, "SHA256SUMS").read_text().splitlines() for out in builds.values())
    expected, kept = [line for line in first if machine in line], Path(INTEROP_OUT, "packages/differ")
    if second != expected:
        for name, out in builds.items():
            shutil.copytree(out, kept / name, dirs_exist_ok=True)
    assert second == expected, f"both builds are kept in {kept}"


@pytest.mark.slow
def test_cargo_install(folder):
    """Installs as users do, but unoptimised and with the dependencies that are already built."""
    # As docs/reference/packages.md advises, because an installation from git does not read `.cargo/config.toml`.
    env = {"CARGO_TARGET_DIR": f"{REPO}/target", **os.environ, "AWS_LC_SYS_NO_JITTER_ENTROPY": "1"}
    server = Server(folder)
    for kind, source in {"path": [f"{REPO}/crates/cli"], "git": [f"file://{REPO}", "zooid-cli"]}.items():
        command = ["cargo", "install", "--quiet", "--locked", "--debug", "--root", f"{folder}/{kind}", f"--{kind}", *source]
        subprocess.run(command, cwd="/", env=env, check=True)
        server.binary = f"{folder}/{kind}/bin/zooid"
        with server:
            run([server.binary, "cli", "-server", server.connect_string, "create", f"/{kind}"])
            server.stop()
