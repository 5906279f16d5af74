"""The names of queues, and the patterns of topics."""

import re


def prefix(text: str) -> str:
    """Turn a prefix for Redis's keys, such as `staging:`, into one for queues."""
    return re.sub(r"[^\w.-]", lambda match: "~" + match[0].encode().hex(), text.replace(":", "."), flags=re.ASCII)


def queue(prefix: str, name: str) -> str:
    """Return the server's name for a queue. Those of `worker_direct` contain the worker's name."""
    return prefix + name.replace("@", "~40")


def matches(pattern: str, routing_key: str) -> bool:
    """`*` stands for one word, and `#` for any number."""
    words = ({"*": r"\.[^.]*", "#": r"(\..*)?"}.get(word) or re.escape("." + word) for word in pattern.split("."))
    return re.fullmatch("".join(words), "." + routing_key) is not None
