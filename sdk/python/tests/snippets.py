"""The Python blocks of the manual, as files. Each block names its file in its first line."""

import re
from pathlib import Path

REPOSITORY = Path(__file__).parents[3]


def save(page, directory):
    """Write the files of a page, and return their names in order. Blocks with one name are joined."""
    files = {}
    for block in re.findall(r"^```python\n(.*?)^```$", (REPOSITORY / page).read_text(), re.S | re.M):
        name = re.match(r"# ([\w/]+\.py)\n", block)
        assert name, f"this block of {page} does not name its file:\n{block}"
        files[name[1]] = files.get(name[1], "") + block + "\n\n"
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    return list(files)
