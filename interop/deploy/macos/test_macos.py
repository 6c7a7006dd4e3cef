"""Type-checks and links the code for macOS, and tests the replacements for /proc on this machine."""

import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from harness.expect import require
from harness.server import INTEROP_OUT, REPO

OUT = Path(INTEROP_OUT, "macos")
TARGET = "aarch64-apple-darwin"
BINARY = ["-pzooid-cli"]
LIBRARIES = ["-pzooid-client", "-pzooid-recipes", "-pzooid-test", "-pzooid-python"]
SAMPLE = ["-pzooid-client", "-pzooid-kerberos"]
"""Their dependencies are few. Those of the server take minutes to check."""
ENVIRONMENT = {
    "PATH": f"{OUT}/zig/bin:{os.environ['PATH']}",
    "CARGO_TARGET_DIR": f"{OUT}/target",
    "CARGO_INCREMENTAL": "0",
    "CARGO_PROFILE_DEV_DEBUG": "0",
    "CARGO_TERM_COLOR": "never",
    "PYO3_NO_PYTHON": "1",
    "ZIG_GLOBAL_CACHE_DIR": f"{OUT}/zig/cache",
    "CARGO_ZIGBUILD_CACHE_DIR": f"{OUT}/zig/cache",
}


def run(*command, **variables):
    """Returns the output of a command that succeeds, without Cargo's progress."""
    environment = os.environ | ENVIRONMENT | variables
    done = subprocess.run(command, cwd=REPO, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    output = re.sub(r"(?m)^ +(Checking|Compiling|Downloaded) .*\n", "", done.stdout)
    require(done.returncode == 0, output)
    return output


def type_check(*selection):
    packages = tomllib.loads(Path(REPO, "Cargo.lock").read_text())["package"]
    (aws_lc,) = (package["version"].replace(".", "_") for package in packages if package["name"] == "aws-lc-sys")
    # A type check needs no C library, so these settings replace the build scripts that compile one. Each starts with the
    # `links` value of a crate.
    overrides = [
        f'aws_lc_{aws_lc}.rustc-cfg=["aarch64_apple_darwin"]',
        f'aws_lc_{aws_lc}.include="unused"',
        'jemalloc.rustc-cfg=["prefixed"]',
        'zstd.include="unused"',
    ]
    options = [f"--config=target.{TARGET}.{override}" for override in overrides]
    output = run("cargo", "check", "--locked", "--keep-going", "--target", TARGET, *options, *selection)
    require(not re.search(r"(?m)^warning: `.* generated", output), output)


def test_compiles_without_optional_features(sampled):
    type_check("--no-default-features", *(SAMPLE if sampled else BINARY + LIBRARIES))


@pytest.mark.slow
def test_compiles_with_default_features():
    """They add only third-party code, for backups and the allocator."""
    type_check(*BINARY, *LIBRARIES)


def test_utilities():
    run("rustc", "--edition=2024", "--test", "-Dwarnings", "-o", OUT / "utilities", Path(__file__).with_name("utilities.rs"))
    assert re.search(r"ok\. [1-9]\d* passed", run(OUT / "utilities"))


@pytest.mark.slow
@pytest.mark.parametrize("packages", [LIBRARIES, BINARY], ids=["libraries", "binary"])
def test_links(packages):
    """The binary needs Apple's SDK in SDKROOT: reqwest uses the Security framework, which Zig does not provide."""
    if not (OUT / "zig/bin/cargo-zigbuild").exists():
        run(sys.executable, "-m", "venv", OUT / "zig")
        run(OUT / "zig/bin/pip", "install", "-q", "cargo-zigbuild==0.24.1", "ziglang==0.17.1")
    # Without SDKROOT, rustc warns about each link. The type check covers all other warnings.
    run("cargo", "zigbuild", "--locked", "--target", TARGET, *packages, CFLAGS="-O0")
