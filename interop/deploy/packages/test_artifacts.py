"""The artifacts are reproducible, and `cargo install` works."""

import os
import subprocess
from pathlib import Path

import pytest

from harness.expect import note, same

from .dist import DIST, XTASK_ENVIRONMENT, build_xtask, pack, zooid_only
from .machine import HERE, run

pytestmark = zooid_only

if not DIST:

    @pytest.mark.full
    def test_packing_is_reproducible(artifacts, pytestconfig):
        sums = [Path(folder, "SHA256SUMS").read_text() for folder in (artifacts, pack(pytestconfig, "repeated"))]
        same(sums[1], sums[0], "checksums of a second run")
        run(["sha256sum", "--check", "--strict", "SHA256SUMS"], cwd=artifacts)
        note("%d files" % len(sums[0].splitlines()))


def builds(check, folder):
    subprocess.run([os.path.join(HERE, "builds"), check], env=os.environ | XTASK_ENVIRONMENT | {"PACKED": folder}, check=True)


@pytest.mark.slow
def test_release_build_is_reproducible(folder):
    build_xtask()
    if DIST:
        os.symlink(DIST, os.path.join(folder, "one"))
    builds("reproducible", folder)


@pytest.mark.slow
def test_cargo_install(folder):
    builds("cargo_install", folder)
