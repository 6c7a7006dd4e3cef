"""Derives the site's redirects from the stubs that moved pages leave directly in docs/.

A stub's first link is the page's new location. Each `<a id="OLD"></a>[title](NEW)` forwards one section.
"""

import re

from harness.expect import require

from .sources import INDEX, LINK, REPO

SECTION = re.compile(r'<a id="([^"]+)"></a>\[[^\]]+\]\(([^)]+)\)')


def targets() -> dict[str, str]:
    """Maps each old link, such as `docs/a.md#b`, to its target relative to docs/."""
    found = {}
    for stub in sorted(set(REPO.glob("docs/*.md")) - {REPO / INDEX}):
        old, text = str(stub.relative_to(REPO)), stub.read_text()
        require(text.startswith("# Moved\n"), f"{old} is not a stub: put pages in docs/guides, reference or internals")
        found[old] = LINK.findall(text)[0]
        found |= {f"{old}#{anchor}": target for anchor, target in SECTION.findall(text)}
    return found


def site_url(link: str) -> str:
    return link.replace(".md", ".html")


def config() -> str:
    """The table of redirects for book.toml."""
    entries = (f'"/{site_url(old)}" = "{site_url(new)}"\n' for old, new in targets().items())
    return "\n[output.html.redirect]\n" + "".join(entries)
