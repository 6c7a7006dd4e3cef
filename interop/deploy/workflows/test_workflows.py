"""The workflows pass actionlint and run the right tests, and only the jobs that publish a release can write."""

import subprocess
from pathlib import Path

import pytest
import yaml

from harness.server import INTEROP_OUT, REPO

TOOLS = Path(INTEROP_OUT, "workflows/conda/bin")
WORKFLOWS = Path(REPO, ".github/workflows")
CHECK = "./.github/workflows/check.yml"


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
        pytest.param("needs: version", "needs: compile", "job-needs", id="unknown job"),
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


def test_a_release_is_published_only_after_the_whole_check():
    jobs = load("release.yml")["jobs"]
    assert jobs["publish"]["needs"] == "check" and "if" not in jobs["publish"]
    assert jobs["check"]["uses"] == CHECK and "if" not in jobs["check"]


def test_the_check_runs_its_matrices_and_tests_the_packages_that_it_built():
    """A unit test of xtask compares the matrices with the list of parts."""
    jobs = load("check.yml")["jobs"]
    for job in jobs["packages"], jobs["source"]:
        command = script(job).splitlines()[-1]
        assert command.startswith("cargo xtask release-check --again ") and command.endswith(" ${{ matrix.parts }}")
    assert "--seed ${{ inputs.seed }}" in script(jobs["source"])
    assert (jobs["packages"]["needs"], jobs["packages"]["with"]["dist"]) == ("dist", "true")
    uploads, downloads = artifacts(jobs["dist"], "upload"), artifacts(load("test.yml")["jobs"]["test"], "download")
    assert uploads == {"dist": downloads["dist"], "dist-results": downloads["dist-results"] + "/results.json"}


def artifacts(job, direction):
    steps = [step["with"] for step in job["steps"] if f"{direction}-artifact@" in step.get("uses", "")]
    return {step["name"]: step["path"] for step in steps}


def test_a_release_publishes_the_checked_site():
    jobs = load("release.yml")["jobs"]
    assert script(jobs["site"]).endswith(" shipped/book") and jobs["site"]["with"]["site"] == "target/interop/book/html"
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


def test_the_check_and_the_simulator_are_scheduled_with_new_seeds():
    workflow = load("nightly.yml")
    assert workflow["on"]["schedule"]
    check, search = workflow["jobs"]["check"], script(workflow["jobs"]["simulator"])
    assert check["uses"] == CHECK and "if" not in check and "github.run_number" in check["with"]["seed"]
    assert search.startswith("cargo xtask sim --for ") and "GITHUB_RUN_NUMBER" in search


def test_advisories_are_checked_nightly() -> None:
    assert script(load("nightly.yml")["jobs"]["advisories"]) == "cargo xtask test advisories"
