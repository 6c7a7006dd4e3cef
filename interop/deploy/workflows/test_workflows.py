"""The workflows pass actionlint and run the right tests, and only the jobs that publish a release can write."""

import re
import subprocess
from pathlib import Path

import pytest
import yaml

from harness.server import INTEROP_OUT, REPO

TOOLS = Path(INTEROP_OUT, "workflows/conda/bin")
WORKFLOWS = Path(REPO, ".github/workflows")


def workflows():
    files = sorted(WORKFLOWS.iterdir())
    assert {"ci.yml", "release.yml"} <= {file.name for file in files}
    return files


def actionlint(*files):
    command = [TOOLS / "actionlint", "-no-color", "-shellcheck", TOOLS / "shellcheck", "-pyflakes=", *files]
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300)


def test_workflows_pass_actionlint():
    result = actionlint(*workflows())
    assert result.returncode == 0, result.stdout


@pytest.mark.parametrize(
    ("valid", "broken", "rule"),
    [
        pytest.param("timeout-minutes:", "timeout:", "syntax-check", id="unknown key"),
        pytest.param("needs: build", "needs: compile", "job-needs", id="unknown job"),
        pytest.param("github.token", "github.tokens", "expression", id="unknown variable"),
        pytest.param('create "$GITHUB_REF_NAME"', "create $GITHUB_REF_NAME", "shellcheck", id="unquoted argument"),
    ],
)
def test_broken_workflow_is_rejected(folder, valid, broken, rule):
    file = Path(folder, "release.yml")
    file.write_text((WORKFLOWS / "release.yml").read_text().replace(valid, broken))
    result = actionlint(file)
    assert result.returncode == 1 and f"[{rule}]" in result.stdout, result.stdout


def test_only_the_publishing_jobs_can_write():
    writers = []
    for file in workflows():
        workflow = yaml.safe_load(file.read_text())
        for name, job in workflow["jobs"].items():
            # Without this key, a job gets the repository's default permissions.
            permissions = job.get("permissions", workflow.get("permissions"))
            assert isinstance(permissions, dict), f"{file.name}: {name} does not list its permissions"
            writers += [(file.name, name, scope) for scope, access in permissions.items() if access == "write"]
    assert writers == [
        ("release.yml", "publish", "contents"),
        ("release.yml", "publish", "packages"),
        ("release.yml", "publish-site", "pages"),
        ("release.yml", "publish-site", "id-token"),
    ]


def load(name):
    # The base loader keeps the key `on` a string.
    return yaml.load((WORKFLOWS / name).read_text(), yaml.BaseLoader)


def script(job):
    assert job["uses"] == "./.github/workflows/test.yml" and "if" not in job
    return job["with"]["script"]


def test_a_release_is_published_only_after_both_binaries_pass():
    jobs = load("release.yml")["jobs"]
    assert "if" not in jobs["publish"]
    for name, archive in zip(jobs["publish"]["needs"], [".deb", ".tar.gz"], strict=True):
        assert (jobs[name]["needs"], jobs[name]["with"]["artifact"]) == ("build", "dist")
        unpack, *_, test = script(jobs[name]).splitlines()
        assert archive in unpack and unpack.endswith("shipped")
        assert re.fullmatch(r"ZOOID=shipped/\S+ \.ci/run crash differential ensemble", test)


def test_a_release_publishes_the_checked_site():
    jobs = load("release.yml")["jobs"]
    assert script(jobs["site"]).endswith(".ci/run book\n") and jobs["site"]["with"]["site"] == "target/interop/book/html"
    assert jobs["publish-site"]["needs"] == ["site", "publish"] and "if" not in jobs["publish-site"]
    assert [step["uses"].partition("@")[0] for step in jobs["publish-site"]["steps"]] == ["actions/deploy-pages"]


def test_ci_runs_all_parts_with_cached_dependencies():
    assert script(load("ci.yml")["jobs"]["test"]) == ".ci/run"
    actions = {step.get("uses", "").partition("@")[0] for step in load("test.yml")["jobs"]["test"]["steps"]}
    assert {"Swatinem/rust-cache", "actions/cache"} <= actions


def test_every_job_gets_the_cgroup_controllers_before_its_tests():
    scripts = [step.get("run", "") for step in load("test.yml")["jobs"]["test"]["steps"]]
    [delegation] = [index for index, text in enumerate(scripts) if "cgroup.subtree_control" in text]
    [tests] = [index for index, text in enumerate(scripts) if "$SCRIPT" in text]
    assert delegation < tests
    # A second delegation would fail, because its cgroup exists.
    assert [file.name for file in workflows() if "/sys/fs/cgroup" in file.read_text()] == ["test.yml"]


def test_the_full_run_and_the_simulator_are_scheduled():
    workflow = load("nightly.yml")
    assert workflow["on"]["schedule"]
    assert script(workflow["jobs"]["full"]) == ".ci/run --full"
    assert script(workflow["jobs"]["simulator"]).startswith("cargo xtask sim --for ")
    assert "sim storage" in (storage := script(workflow["jobs"]["storage-faults"])) and "GITHUB_RUN_NUMBER" in storage


def test_the_soak_gets_an_hour_of_new_seeds_and_the_last_release():
    jobs = load("nightly.yml")["jobs"]
    soak, last_release = script(jobs["soak"]), jobs["previous-release"]["strategy"]["matrix"]["include"][0]
    assert "soak seeds --minutes 60" in soak and "GITHUB_RUN_NUMBER" in soak and last_release["commit"] in soak


def test_every_suite_that_needs_a_release_is_scheduled():
    job = load("nightly.yml")["jobs"]["previous-release"]
    assert "ZOOID_RELEASED=" in script(job) and script(job).endswith(".ci/run ${{ matrix.suites }}\n")
    needed = {file.parent.name for file in Path(REPO).glob("interop/*/*/*.py") if "ZOOID_RELEASED" in file.read_text()}
    scheduled = {suite.replace("-", "_") for row in job["strategy"]["matrix"]["include"] for suite in row["suites"].split()}
    assert re.search(r"ZOOID_RELEASED=\S+ \.ci/run kubelet$", script(load("nightly.yml")["jobs"]["kubelet"]))
    assert scheduled | {"kubelet"} == needed - {"workflows"}
