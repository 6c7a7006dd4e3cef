"""Builds the documentation site with mdBook and checks it."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest
from harness import server
from harness.expect import DEADLINE_S, Failure, note, require

from . import links, reference, sources

OUT = Path(server.INTEROP_OUT).resolve() / "book"
SITE = OUT / "html"
ZOOID = Path(server.ZOOID).resolve()


@pytest.fixture(scope="module")
def pages() -> int:
    """Builds the site and returns the number of its pages."""
    for stale in (OUT / "src", SITE):
        shutil.rmtree(stale, ignore_errors=True)
    pages = sources.assemble(OUT / "src")
    (OUT / "src" / reference.PAGE.relative_to(server.REPO)).write_text(reference.site_page(ZOOID))
    shutil.copyfile(Path(__file__).with_name("book.toml"), OUT / "book.toml")
    done = subprocess.run([OUT / "conda/bin/mdbook", "build", OUT], capture_output=True, text=True, timeout=DEADLINE_S)
    require(done.returncode == 0, f"mdbook failed: {done.stderr}")
    for line in done.stderr.splitlines():
        note(line)
    return pages


def test_build(pages: int) -> None:
    require((SITE / "index.html").is_file(), "the site has no start page")
    note(f"{pages} pages in {SITE}")


def test_links(pages: int) -> None:
    note(links.check(SITE))


def is_on_site(link: str) -> bool:
    path, _, anchor = link.replace(".md", ".html").partition("#")
    return (SITE / path).is_file() and (not anchor or anchor in links.Page(SITE / path).anchors)


def test_released_links_still_work(pages: int) -> None:
    released = re.findall(r"^docs/.*", Path(__file__).with_name("released-links.txt").read_text(), re.M)
    require(released, "released-links.txt lists no link")
    assert [link for link in released if not is_on_site(link)] == []


def test_printed_links_work(pages: int) -> None:
    patterns = ("crates/*/src/**/*.rs", "console/src/**/*", "deploy/**/*", "bin/*", "python/README.md")
    files = [path for pattern in patterns for path in sources.REPO.glob(pattern) if path.is_file()]
    printed = {link for path in files for link in re.findall(r"docs/[\w/-]+\.md(?:#[\w-]+)?", path.read_text(errors="replace"))}
    require(printed, "no message or alert links to the manual")
    assert sorted(link for link in printed if not is_on_site(link)) == []


def test_command_reference_is_current() -> None:
    assert reference.PAGE.read_text() == reference.page(ZOOID), "run `interop/run book reference`"


def test_search_index(pages: int) -> None:
    index = "".join(path.read_text() for path in SITE.glob("searchindex*.js"))
    for section in ("docs/guides/concepts.html#glossary", "docs/reference/commands.html#zooid-tls-init"):
        require(section in index, f"{section} is not in the search index")


def test_link_check_can_fail(folder: str) -> None:
    site = Path(folder)
    (site / "b.html").write_text('<h1 id="there">')
    for html, error in (
        ('<a href="c.html">', "no such file"),
        ('<img src="c.png">', "no such file"),
        ('<a href="b.html#elsewhere">', "no such anchor"),
        ("", "nothing to check"),
    ):
        (site / "a.html").write_text(html)
        try:
            result = links.check(site)
        except Failure as failure:
            result = str(failure)
        require(error in result, f"{html!r}: got {result!r}, want {error!r}")
