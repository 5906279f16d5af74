"""Makes the links and anchors that work on GitHub work on the site, and checks them in the finished HTML."""

import builtins
import os
import posixpath
import re
from collections import Counter
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

from docutils import nodes
from pages import REPOSITORY
from sphinx.addnodes import pending_xref
from sphinx.application import Sphinx
from sphinx.util import logging

REPOSITORY_URL = "https://github.com/switchyard-dev/switchyard/blob/main/"

logger = logging.getLogger(__name__)


def name_headings(app: Sphinx, document: nodes.document) -> None:
    if not document["source"].endswith(".md"):
        return
    seen: Counter[str] = Counter()
    for section in document.findall(nodes.section):
        anchor = re.sub(r"[^\w -]", "", section[0].astext().lower()).replace(" ", "-")
        section["ids"] = [f"{anchor}-{seen[anchor]}" if seen[anchor] else anchor]
        seen[anchor] += 1


def resolve(app: Sphinx, document: nodes.document) -> None:
    for link in document.findall(nodes.reference):
        url = urlsplit(link.get("refuri", ""))
        if url.scheme or url.netloc or not url.path:
            continue
        path = posixpath.normpath(posixpath.join(posixpath.dirname(app.env.docname), unquote(url.path)))
        page = re.sub(r"\bREADME$", "index", path.removesuffix(".md"))
        anchor = url.fragment and "#" + url.fragment
        if page in app.env.found_docs:
            link["refuri"] = app.builder.get_relative_uri(app.env.docname, page) + anchor
        elif (REPOSITORY / path).exists():
            link["refuri"] = REPOSITORY_URL + path + anchor
        else:
            logger.warning("broken link: %s", link["refuri"], location=link)


def unlink_builtins(app: Sphinx, document: nodes.document) -> None:
    """Sphinx would link `type` or `list` in a signature to any attribute of that name."""
    for link in list(document.findall(pending_xref)):
        if hasattr(builtins, link["reftarget"]):
            link.replace_self(nodes.Text(link[0].astext()))


class Page(HTMLParser):
    """The anchors of an HTML file, and the URLs in it with their tags."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors = {""}
        self.urls: set[tuple[str, str]] = set()
        self.feed(path.read_text("utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src"):
                self.urls.add((tag, value))


def check(app: Sphinx, failure: Exception | None) -> None:
    if failure:
        return
    pages = {path: Page(path) for path in Path(app.outdir).rglob("*.html")}
    for path, page in pages.items():
        for tag, text in sorted(page.urls):
            url = urlsplit(text)
            if url.scheme or url.netloc:
                if url.netloc and tag != "a":
                    logger.warning("%s loads from another host: %s", path, text)
                continue
            target = Path(os.path.normpath(path.parent / unquote(url.path))) if url.path else path
            if not (unquote(url.fragment) in pages[target].anchors if target in pages else target.exists()):
                logger.warning("%s has a broken link: %s", path, text)


def setup(app: Sphinx) -> None:
    app.connect("doctree-read", name_headings, priority=100)  # Before the tables of contents are collected.
    app.connect("doctree-read", resolve)
    app.connect("doctree-read", unlink_builtins)
    app.connect("build-finished", check)
