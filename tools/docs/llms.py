"""Adds llms.txt (https://llmstxt.org) to the site: the manual's index, with links to the Markdown of its pages."""

import posixpath
import re
import shutil
from pathlib import Path
from urllib.parse import unquote

from links import REPOSITORY_URL
from pages import REPOSITORY
from sphinx.application import Sphinx

HEAD = """# Switchyard

> A durable task queue in one binary, with SDKs for Go, Python and TypeScript.

To write a program, read [the essentials](docs/start/essentials.md) first.

## Overview

- [README](README.md): what Switchyard does, and its limitations
"""
# The path of a relative link, without its anchor.
LINKED_PATH = re.compile(r"(?<=\]\()[^\s:#)]+(?=[#)])")


def listing(index: str) -> str:
    sections = index[index.index("\n## ") :]
    return HEAD + re.sub(r"\]\((?=[\w/-]+\.md)", "](docs/", sections)


def relink(text: str, directory: str) -> str:
    """Points links to the repository if the site has no copy of their target."""

    def target(link: re.Match[str]) -> str:
        path = posixpath.normpath(posixpath.join(directory, link[0]))
        copied = path == "README.md" or path.startswith("docs/")
        # Code such as `f[T](x)` looks like a link, but names no file.
        return REPOSITORY_URL + path if not copied and (REPOSITORY / unquote(path)).exists() else link[0]

    return LINKED_PATH.sub(target, text)


def publish(app: Sphinx, error: Exception | None) -> None:
    if error:
        return
    site = Path(app.outdir)
    shutil.copytree(REPOSITORY / "docs", site / "docs", dirs_exist_ok=True)
    for page in [REPOSITORY / "README.md", *REPOSITORY.glob("docs/**/*.md")]:
        path = page.relative_to(REPOSITORY)
        (site / path).write_text(relink(page.read_text("utf-8"), path.parent.as_posix()), "utf-8")
    (site / "llms.txt").write_text(listing((REPOSITORY / "docs/README.md").read_text("utf-8")), "utf-8")


def setup(app: Sphinx) -> None:
    app.connect("build-finished", publish)
