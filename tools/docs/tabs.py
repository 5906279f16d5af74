"""Shows adjacent code blocks in different languages as tabs. Choosing a language chooses it on all pages."""

import re

from sphinx.application import Sphinx

LANGUAGES = {"go": "Go", "python": "Python", "ts": "TypeScript"}
BLOCK = re.compile(rf"^```({'|'.join(LANGUAGES)})\n(?:(?!```).*\n)*```\n+", re.MULTILINE)
ADJACENT = re.compile(f"(?:{BLOCK.pattern})+", re.MULTILINE)


def tab_set(adjacent: re.Match[str]) -> str:
    code: dict[str, str] = {}
    for block in BLOCK.finditer(adjacent[0]):
        code[block[1]] = code.get(block[1], "") + block[0]
    if len(code) == 1:
        return adjacent[0]
    tabs = "".join(f"````{{tab-item}} {LANGUAGES[name]}\n:sync: {name}\n\n{code[name]}````\n" for name in code)
    return f"`````{{tab-set}}\n:sync-group: language\n\n{tabs}`````\n\n"


def make_tabs(app: Sphinx, page: str, source: list[str]) -> None:
    source[0] = ADJACENT.sub(tab_set, source[0])


def setup(app: Sphinx) -> None:
    app.connect("source-read", make_tabs)
