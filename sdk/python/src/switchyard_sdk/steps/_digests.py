"""Pairs children with their entries, in whatever order a replay lists them. It does no I/O and reads no clock."""

from __future__ import annotations

import hashlib
import json
from collections import defaultdict, deque
from collections.abc import Mapping, Sequence, Set
from typing import TYPE_CHECKING, Any

import msgspec

from .._encoded import _envelope

if TYPE_CHECKING:
    from ..task import Prepared
    from ..values._chain import Chain

_TAG_LENGTH = 6
_text = json.JSONEncoder(sort_keys=True).encode


def digest(child: Prepared[Any]) -> str:
    task = child.task
    payload = _sorted_sets(json.loads(child.payload), task.signature.by_name(*child._given))
    parts = (task.kind, payload), (task.queue, task.fields.get("key", "")), child.headers
    return ".".join(hashlib.blake2b(_text(part).encode(), digest_size=8).hexdigest() for part in parts)


def keyed(codecs: Chain | None, digests: list[str], recorded: Sequence[str]) -> list[str]:
    """Hide the hashes of the payloads, with the key of the recorded children, or for a new step the current one."""
    tags = [one[:_TAG_LENGTH] for one in codecs.digests(b"key")] if codecs else []
    if recorded:
        tag = next((one.partition("~")[0] for one in recorded if "~" in one), None)
    else:
        tag = tags[0] if tags else None
    if tag is None:
        return digests
    if codecs is None or tag not in tags:
        raise _envelope.unreadable("the children of a step were recorded with a key that this App lacks")
    hidden = []
    for plain in digests:
        payload_hash, _, rest = plain.partition(".")
        by_key = codecs.digests(f"child\n{payload_hash}".encode())
        hidden.append(f"{tag}~{by_key[tags.index(tag)]}.{rest}")
    return hidden


def match(digests: Sequence[str], recorded: Sequence[str]) -> tuple[list[int], int]:
    """Return the place of each child's entry, and how many children differ from theirs."""
    places, changed = _pair(digests, recorded)
    return [places[i] for i in range(len(digests))], changed


def arrange(digests: Sequence[str], recorded: Sequence[str]) -> list[int]:
    """Return the indexes of the children, so that those with an entry are in its place, and the others follow."""
    places, _ = _pair(digests, recorded)
    return sorted(range(len(digests)), key=lambda i: places.get(i, len(recorded) + i))


def _pair(digests: Sequence[str], recorded: Sequence[str]) -> tuple[dict[int, int], int]:
    places: dict[int, int] = {}
    changed = 0
    for parts in 3, 2, 1, 0:
        free: dict[tuple[str, ...], deque[int]] = defaultdict(deque)
        for place in sorted(set(range(len(recorded))) - set(places.values())):
            free[tuple(recorded[place].split(".")[:parts])].append(place)
        for i, own in enumerate(digests):
            if i not in places and (same := free[tuple(own.split(".")[:parts])]):
                places[i] = same.popleft()
                changed += parts == 0 and bool(recorded[places[i]])
    return places, changed


def _sorted_sets(plain: object, given: object) -> object:
    """In JSON a set looks like a list, so this follows the value from which it was written."""
    if not isinstance(plain, list | dict):
        return plain
    if getattr(given, "__pydantic_root_model__", False):
        given = vars(given)["root"]
    if isinstance(plain, dict):
        members = _members(given, plain)
        return {key: _sorted_sets(value, members.get(key)) for key, value in plain.items()}
    if not isinstance(given, Set | Sequence) or len(given) != len(plain):
        return plain
    items = list(map(_sorted_sets, plain, given, strict=True))
    return sorted(items, key=_text) if isinstance(given, Set) else items


def _members(given: object, plain: dict[str, Any]) -> Mapping[str, object]:
    """Return the parts of a value by their keys in JSON."""
    if isinstance(given, Mapping):
        return dict(zip(plain, given.values(), strict=False))
    if isinstance(given, msgspec.Struct):
        names = dict(zip(given.__struct_encode_fields__, given.__struct_fields__, strict=True))
    else:
        names = {field.serialization_alias: name for name, field in getattr(type(given), "model_fields", {}).items()}
    return {key: getattr(given, names.get(key, key), None) for key in plain}
