"""Adds llms.txt (https://llmstxt.org) to the site: the manual's index, with links to the Markdown of its pages."""

import re
import shutil
from pathlib import Path

from sphinx.application import Sphinx

REPOSITORY = Path(__file__).parents[2]
HEAD = """# Switchyard

> A durable task queue in one binary, with SDKs for Go, Python and TypeScript.

To write a program, read [the essentials](docs/start/essentials.md) first.
"""


def listing(index: str) -> str:
    sections = index[index.index("\n## ") :]
    return HEAD + re.sub(r"\]\((?=[\w/-]+\.md)", "](docs/", sections)


def publish(app: Sphinx, error: Exception | None) -> None:
    if error:
        return
    site = Path(app.outdir)
    shutil.copytree(REPOSITORY / "docs", site / "docs", dirs_exist_ok=True)
    (site / "llms.txt").write_text(listing((REPOSITORY / "docs/README.md").read_text("utf-8")), "utf-8")


def setup(app: Sphinx) -> None:
    app.connect("build-finished", publish)
