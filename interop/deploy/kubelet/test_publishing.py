"""Runs the steps of the release workflow's `publish` job against a local registry, and installs the result."""

import base64
import hashlib
import http.client
import json
import os
import shutil
from pathlib import Path

import pytest
import yaml

from deploy.packages.dist import MACHINE
from harness.expect import eventually
from harness.process import Process
from harness.server import REPO

from .node import ADDRESS, get, run

pytestmark = [pytest.mark.namespaces, pytest.mark.java]

# containerd would not use TLS with 127.0.0.1.
REGISTRY = f"{ADDRESS}:5000"
USER, PASSWORD, PASSWORD_HASH = "actor", "token", "$2b$04$sYISXXiCBMLrvr8.r5nwOOtTb.lC9J3xRDnBJArUzvOPrISX8/Yie"


def start_registry(folder, certificate):
    Path(folder, "users").write_text(f"{USER}:{PASSWORD_HASH}\n")
    Path(folder, "registry.yml").write_text(yaml.dump({
        "version": "0.1", "storage": {"filesystem": {"rootdirectory": f"{folder}/registry"}},
        "auth": {"htpasswd": {"realm": "tests", "path": f"{folder}/users"}},
        "http": {"addr": REGISTRY, "tls": {"certificate": certificate, "key": certificate}}}))
    registry = Process(folder)
    registry.launch(["docker-registry", "serve", f"{folder}/registry.yml"])
    eventually(lambda: registry.alive() and "listening on" in registry.log(), "the registry listens")


def test_published_release_installs(release, folder):
    version, dist = release.node.version, Path(folder, "dist")
    start_registry(folder, f"{release.node.folder}/tls/node.pem")
    job = yaml.safe_load(Path(REPO, ".github/workflows/release.yml").read_text())["jobs"]["publish"]
    checkout = job["steps"][0]["with"]["sparse-checkout"]
    shutil.copytree(Path(REPO, checkout), Path(folder, checkout), symlinks=True)
    # This stands in for GitHub's client, and records its arguments.
    Path(folder, "gh").write_text(f'#!/bin/sh\nprintf "%s\\n" "$@" >{folder}/gh.args\n')
    Path(folder, "gh").chmod(0o755)
    Path(folder, "storage.conf").write_text(f'[storage]\ndriver="vfs"\ngraphroot="{folder}/graph"\nrunroot="{folder}/run"\n')
    policy = Path.home() / ".config/containers/policy.json"
    policy.parent.mkdir(parents=True, exist_ok=True)
    policy.write_text('{"default": [{"type": "insecureAcceptAnything"}]}')
    env = os.environ | {
        "PATH": f"{folder}:{os.environ['PATH']}", "REGISTRY": REGISTRY, "GH_TOKEN": PASSWORD, "GITHUB_ACTOR": USER,
        "GITHUB_REPOSITORY_OWNER": "Owner", "GITHUB_REF_NAME": f"v{version}",
        "CONTAINERS_STORAGE_CONF": f"{folder}/storage.conf", "REGISTRY_AUTH_FILE": f"{folder}/auth.json"}

    Path(folder, "auth.json").write_text("{}")
    dist.mkdir()
    shutil.copy(release.node.images[version], dist)
    # The other architecture's image is empty, so a node that pulls the wrong one fails.
    other, = {"amd64", "arm64"} - {MACHINE}
    run("sh", "-ec", f"""
        buildah from --name other scratch
        buildah config --arch {other} other
        buildah commit other oci-archive:zooid-{version}-{other}-image.tar
        sha256sum zooid* >SHA256SUMS""", cwd=dist, env=env)
    for step in job["steps"]:
        if "run" in step:
            run("bash", "-ec", step["run"], cwd=Path(folder, job["defaults"]["run"]["working-directory"]), env=env)

    attached = {word[2:] for word in Path(folder, "gh.args").read_text().splitlines() if word.startswith("./")}
    assert {"SHA256SUMS", f"zooid-{version}.tgz"} < attached
    sums = {f"{hashlib.sha256((dist / name).read_bytes()).hexdigest()}  {name}" for name in attached - {"SHA256SUMS"}}
    assert sums == set((dist / "SHA256SUMS").read_text().splitlines())
    pull, install = (line.split() for line in Path(folder, "notes.md").read_text().splitlines())
    registry, login = http.client.HTTPSConnection(REGISTRY, timeout=60), base64.b64encode(f"{USER}:{PASSWORD}".encode())
    accepted = "application/vnd.oci.image.index.v1+json, application/vnd.docker.distribution.manifest.list.v2+json"
    registry.request("GET", f"/v2/owner/zooid/manifests/{version}", headers={"Authorization": b"Basic " + login, "Accept": accepted})
    index = json.load(registry.getresponse())
    assert [image["platform"]["architecture"] for image in index["manifests"]] == ["amd64", "arm64"]

    run("kubectl", "create", "secret", "docker-registry", "registry", f"--from-file=.dockerconfigjson={folder}/auth.json")
    run(*install, "--set=image.pullSecrets={registry}", "--wait")
    release.await_members(3)
    assert get("pod", "zk-0")["spec"]["containers"][0]["image"] == pull[-1] == f"{REGISTRY}/owner/zooid:{version}"
    with release.writing():
        run("helm", "test", "zk")
