"""Assembles mdBook's source directory, with a table of contents derived from docs/README.md.

The directory mirrors the repository's layout, so the same relative links work in a clone and on the site.
"""

import os
import re
import shutil
from pathlib import Path
from urllib.parse import unquote, urlsplit

from harness.expect import require

REPO = Path(__file__).resolve().parents[3]
HOME = Path("README.md")
INDEX = Path("docs/README.md")

INDEX_ENTRY = re.compile(r"^## (.+)$|^\| \[([^\]]+)\]\(([^)#]+\.md)\) \|", re.M)
LINK = re.compile(r"\]\(([^)\s]+)")


def resolve(page: Path, link: str) -> Path:
    return Path(os.path.normpath(page.parent / link))


def linked_files(page: Path) -> list[Path]:
    """The repository's files that `page` links to. Broken links are left for the link check to report."""
    urls = (urlsplit(link) for link in LINK.findall((REPO / page).read_text()))
    paths = (resolve(page, unquote(url.path)) for url in urls if url.path and not url.scheme)
    return [path for path in paths if not path.is_absolute() and ".." not in path.parts and (REPO / path).is_file()]


def reachable_files(pages: set[Path]) -> set[Path]:
    files, pending = set(pages), list(pages)
    while pending:
        found = set(linked_files(pending.pop())) - files
        files |= found
        pending += [path for path in found if path.suffix == ".md"]
    return files


def assemble(src: Path) -> int:
    """Fills `src` with the pages, the files that they link to, and SUMMARY.md. Returns the number of pages."""
    entries = INDEX_ENTRY.findall((REPO / INDEX).read_text())
    indexed = {HOME, INDEX, *(resolve(INDEX, link) for _, _, link in entries if link)}
    unlisted = sorted(str(page) for page in {p.relative_to(REPO) for p in REPO.glob("docs/**/*.md")} - indexed)
    require(not unlisted, f"not listed in {INDEX}: {', '.join(unlisted)}")

    summary = ["# Summary", "", f"[Overview]({HOME})", f"[Contents]({INDEX})"]
    for section, name, link in entries:
        if section:
            summary += ["", f"# {section}", ""]
        else:
            summary.append(f"- [{name}]({resolve(INDEX, link)})")

    # mdBook renders only the pages in its summary, so linked pages outside docs/ need an entry too.
    files = reachable_files(indexed)
    summary += ["", "# Appendix", ""]
    summary += [f"- [{path}]({path})" for path in sorted(files - indexed) if path.suffix == ".md"]

    for path in files:
        (src / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(REPO / path, src / path)
    (src / "SUMMARY.md").write_text("\n".join(summary) + "\n")
    return len(list(src.rglob("*.md"))) - 1
