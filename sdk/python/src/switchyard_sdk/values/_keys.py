"""Key files."""

import base64
import os
import re

from ..errors import InvalidArguments

_MAX_KEYS = 16
_MAX_FILE_BYTES = 1 << 20
KEY_ID = re.compile(r"[A-Za-z0-9._-]{1,64}")
_KEY = re.compile(r"[A-Za-z0-9+/]{43}=")


def read(path: str | os.PathLike[str]) -> str:
    with open(path, "rb") as file:
        data = file.read(_MAX_FILE_BYTES + 1)
    if len(data) > _MAX_FILE_BYTES:
        raise InvalidArguments(f"{path} is too large for a key file")
    # Windows PowerShell writes UTF-16.
    return data.decode("utf-16" if data.startswith((b"\xff\xfe", b"\xfe\xff")) else "utf-8", errors="replace")


def entries(text: str) -> list[str]:
    uncommented = re.sub(r"#[^\r\n]*", "", text.removeprefix("\ufeff"))
    return [entry for entry in re.split(r"[,\r\n]", uncommented) if entry.strip()]


def parse(text: str) -> dict[str, bytes]:
    """No error quotes the text, since any part of it may be a key."""
    if not isinstance(text, str):
        raise InvalidArguments(f"the keys must be a str, not {type(text).__name__}; for a path, use from_file")
    found = entries(text)
    if not 1 <= len(found) <= _MAX_KEYS:
        raise InvalidArguments(f"expected 1 to {_MAX_KEYS} keys of the form ID:BASE64, got {len(found)}")
    keys: dict[str, bytes] = {}
    for number, entry in enumerate(found, 1):
        id, colon, key = map(str.strip, entry.partition(":"))
        if not colon:
            raise InvalidArguments(f"entry {number} of the keys is not ID:BASE64; for a path, use from_file")
        if not KEY_ID.fullmatch(id):
            raise InvalidArguments(f"entry {number} of the keys needs an ID of 1 to 64 letters, digits and . _ -")
        if id in keys:
            raise InvalidArguments(f"entry {number} of the keys repeats an ID")
        if not _KEY.fullmatch(key):
            raise InvalidArguments(f"entry {number} of the keys needs 32 bytes in base64")
        keys[id] = base64.b64decode(key)
    return keys
