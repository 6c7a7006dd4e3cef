"""Builds and finds the artifacts under test."""

import glob
import os
import subprocess

import pytest

from harness.expect import require
from harness.namespaces import session_folder
from harness.server import AGAINST_JAVA, REPO, ZOOID

DIST = os.environ.get("DIST")
"""A directory with the artifacts of a release, such as target/dist."""
XTASK = os.environ.get("XTASK") or os.path.join(os.environ.get("CARGO_TARGET_DIR", REPO + "/target"), "debug/xtask")
XTASK_ENVIRONMENT = {"XTASK": XTASK, "CARGO_MANIFEST_DIR": os.path.join(REPO, "xtask")}
MACHINE = {"x86_64": "amd64", "aarch64": "arm64"}.get(os.uname().machine, os.uname().machine)
MAX_IMAGE_BYTES = 17_000_000

zooid_only = pytest.mark.skipif(AGAINST_JAVA, reason="the packages are Zooid's")


def build_xtask() -> None:
    if not os.access(XTASK, os.X_OK):
        subprocess.run(["cargo", "build", "-q", "-p", "xtask"], cwd=REPO, check=True)


def pack(config: pytest.Config, name: str) -> str:
    """Runs `xtask dist --binary` once for each `name`, and returns the output directory."""
    return pack_binary(ZOOID, session_folder(config), name)


def pack_binary(source: str, folder: str, name: str, image_only: bool = False) -> str:
    binary, out = os.path.join(folder, "zooid"), os.path.join(folder, name)
    if not os.path.exists(os.path.join(out, "SHA256SUMS")):
        build_xtask()
        for suffix in ("",) if image_only else ("", "-kafka"):
            if not os.path.exists(binary + suffix):
                subprocess.run(["strip", "-o", binary + suffix, source + suffix], check=True)
        command = [XTASK, "dist", "--binary", binary, "--out", out, *["--only", "image"] * image_only]
        done = subprocess.run(command, env=os.environ | XTASK_ENVIRONMENT, capture_output=True, text=True)
        require(done.returncode == 0, f"xtask dist: {done.stdout}{done.stderr}")
    return out


def artifacts_folder(config: pytest.Config) -> str:
    return DIST or pack(config, "artifacts")


def artifact(folder: str, ending: str, machine: str = MACHINE) -> str:
    found = glob.glob(os.path.join(folder, f"zooid*{machine}{ending}"))
    require(len(found) == 1, f"expected one {machine}{ending} in {folder}, found {found}")
    return found[0]
