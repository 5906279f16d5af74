"""Gathers the site's pages in Sphinx's source directory, and derives the navigation from the manual's index.

Pages keep their paths in the repository, so relative links stay as they are. A README becomes its directory's index.
"""

import re
import shutil
from collections.abc import Iterable
from pathlib import Path

from sphinx.application import Sphinx

REPOSITORY = Path(__file__).parents[2]
# The generated references, by the section of the index that they end.
REFERENCES = {"Python": "api/python", "TypeScript": "api/typescript/index"}


def toctree(entries: Iterable[str], *options: str) -> str:
    return "\n".join(["", "```{toctree}", ":hidden:", *options, "", *entries, "```", ""])


def navigation(index: str) -> str:
    trees = toctree(["Contents <docs/index>"])
    for section in index.split("\n## ")[1:]:
        heading = section.partition("\n")[0]
        entries = [
            f"{title} <docs/{page}>" for title, page in re.findall(r"(?m)^- \[(.+?)\]\(([\w/-]+)\.md\)", section)
        ]
        if heading in REFERENCES:
            entries.append(f"API reference <{REFERENCES[heading]}>")
        trees += toctree(entries, f":caption: {heading}")
    return trees


def surround(page: Path, before: str = "", after: str = "") -> None:
    page.write_text(before + page.read_text("utf-8") + after, "utf-8")


def gather(app: Sphinx) -> None:
    source = Path(app.srcdir)
    shutil.copytree(REPOSITORY / "docs", source / "docs")
    shutil.copy(REPOSITORY / "README.md", source / "index.md")
    shutil.copy(app.confdir / "python.rst", source / "api")
    index = (source / "docs/README.md").rename(source / "docs/index.md")
    surround(source / "index.md", after=navigation(index.read_text("utf-8")))
    for page in source.glob("docs/**/*.md"):
        if page.read_text("utf-8").startswith("# Moved\n"):
            surround(page, before="---\norphan: true\nno-search: true\n---\n")

    # TypeDoc has written these. The navigation has the modules, whose pages list their members.
    for page in source.glob("api/typescript/**/*.md"):
        if page.stem != "index":
            surround(page, before="---\norphan: true\n---\n")
    surround(source / "api/typescript/index.md", after=toctree(["**/index"], ":glob:"))


def setup(app: Sphinx) -> None:
    app.connect("builder-inited", gather)
