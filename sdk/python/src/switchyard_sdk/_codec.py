"""Values as JSON, checked against their annotations. Pydantic checks those that use it, and msgspec the rest."""

from __future__ import annotations

import collections.abc
import dataclasses
import inspect
import math
import os
import sys
import types
import typing
from collections.abc import Callable, Iterator, Mapping
from typing import Annotated, Any, Literal, NotRequired, Union

import msgspec

# Each includes those before it. A time in a result without an annotation is no reason to fail work that is done.
_Check = Literal["numbers", "bytes", "types", "values"]


class Mismatch(Exception):
    """A value does not fit its type. The message names the field."""


class Codec:
    def __init__(self, annotation: Any, check: _Check = "bytes") -> None:
        self._check = check
        self._annotation = annotation
        self._dump: Callable[[Any], bytes]
        self._load: Callable[[Any], Any]
        if "pydantic" in sys.modules and any(map(_is_pydantic, _parts(annotation, set()))):
            self._dump, self._load = _pydantic(annotation)
        else:
            self._dump, self._load = dump, msgspec.json.Decoder(annotation, dec_hook=_path).decode
        try:
            self.takes_none = self._load(b"null") is None
        except (ValueError, msgspec.DecodeError):
            self.takes_none = False

    def encode(self, value: object) -> bytes:
        """Return JSON that `decode` is sure to accept."""
        try:
            data = self._dump(value)
        except (TypeError, ValueError, OverflowError, RecursionError, msgspec.EncodeError) as error:
            raise Mismatch(f"{error} - at `{self._unwritable(value, '$', 0)}`") from None
        try:
            received = self._load(data)
        except Exception as error:  # A validator can raise anything.
            plain = msgspec.json.decode(data)
            raise Mismatch(_loss(value, plain, "$", "numbers") or _describe(error)) from None
        if received != value and (loss := _loss(value, received, "$", self._check)):
            raise Mismatch(loss)
        return data

    def decode(self, data: bytes | msgspec.Raw) -> Any:
        try:
            return self._load(data)
        except (ValueError, RecursionError, msgspec.DecodeError) as error:
            problem = _describe(error)
        try:
            return self._load(dump(_adapt(msgspec.json.decode(data), self._annotation)))
        except (ValueError, RecursionError, msgspec.DecodeError):
            raise Mismatch(problem) from None

    def _unwritable(self, value: object, path: str, depth: int) -> str:
        """Return the path of the part that cannot be written."""
        for step, part in (_members(value) or {}).items() if depth < 10 else ():
            try:
                self._dump(part)
            except Exception:
                return self._unwritable(part, path + step, depth + 1)
        return path


class Signature:
    """Turns the arguments of a function into a JSON object and back, and likewise its result."""

    def __init__(self, fn: Callable[..., Any]) -> None:
        self._fn = fn
        self._signature = inspect.signature(fn)
        parameters = self._signature.parameters.values()
        for p in parameters:
            if p.kind not in (p.POSITIONAL_OR_KEYWORD, p.KEYWORD_ONLY):
                raise TypeError(
                    f"{fn.__qualname__}: arguments travel by name, so `{p}` cannot be a parameter of a task"
                )
        self._positional = [p.name for p in parameters if p.kind is p.POSITIONAL_OR_KEYWORD]
        self._names = {p.name for p in parameters}
        self._codecs: tuple[Codec, Codec] | None = None

    def bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        named = dict(zip(self._positional, args, strict=False), **kwargs)
        if len(named) != len(args) + len(kwargs) or not self._names.issuperset(kwargs):
            try:
                self._signature.bind(*args, **kwargs)
            except TypeError as error:
                raise Mismatch(str(error)) from None
        return named

    @property
    def codecs(self) -> tuple[Codec, Codec]:
        """Those of the arguments and of the result. They are made late, when forward references can be resolved."""
        if self._codecs is None:
            try:
                hints = typing.get_type_hints(self._fn, include_extras=True)
                fields = {
                    p.name: hints.get(p.name, Any) if p.default is p.empty else NotRequired[hints.get(p.name, Any)]
                    for p in self._signature.parameters.values()
                }
                self._codecs = Codec(_typed_dict(fields), "types"), Codec(hints.get("return", Any))
            except (NameError, TypeError) as error:
                raise TypeError(f"{self._fn.__qualname__}: its annotations cannot describe JSON: {error}") from error
        return self._codecs


def _path(annotation: type, value: object) -> object:
    if not (isinstance(annotation, type) and issubclass(annotation, os.PathLike) and isinstance(value, str)):
        raise TypeError(f"cannot read a {annotation.__name__} from this JSON")
    make: Callable[[str], object] = annotation
    return make(value)


def _other(value: object) -> object:
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    if hasattr(value, "__pydantic_serializer__") and not isinstance(value, type):
        return msgspec.Raw(value.__pydantic_serializer__.to_json(value, by_alias=True))
    raise TypeError(f"the type {type(value).__qualname__} cannot be written as JSON")


dump = msgspec.json.Encoder(enc_hook=_other).encode


def _loss(sent: Any, got: Any, path: str, check: _Check) -> str | None:
    """Say what JSON has lost of a value that it has not refused. A conversion, as of a tuple to a list, is no loss."""
    if isinstance(sent, float) and not math.isfinite(sent):
        return f"JSON has no {sent} - at `{path}`"
    parts, arrived = _members(sent), _members(got)
    same_class, strict = type(sent) is type(got), check in ("types", "values")
    other_class = f"`{type(sent).__name__}` would arrive as `{type(got).__name__}` - at `{path}`; check the annotation"
    if parts is None or arrived is None:
        binary, origin = bytes | bytearray | memoryview, type(sent).__module__
        if check == "numbers" or sent == got:
            return None
        if isinstance(sent, binary) != isinstance(got, binary):
            return other_class
        if strict and isinstance(got, str) and origin in ("datetime", "decimal", "uuid"):
            return other_class
        # A validator may tidy a string, but a secret, for one, must stay what it is.
        comparable = same_class and any("__eq__" in vars(base) for base in type(sent).__mro__[:-1])
        changed = (got is None or comparable) if check == "values" else comparable and origin != "builtins"
        return f"the value would not arrive as it is - at `{path}`" if changed else None
    plain = Mapping, list, tuple
    if strict and not isinstance(sent, plain) and not isinstance(got, plain):
        if not same_class:
            return other_class
        check = "values"  # It is an instance already, so nothing has reason to change.
    for name, part in parts.items():
        if name in arrived and (loss := _loss(part, arrived[name], path + name, check)):
            return loss
        if name not in arrived and check != "numbers" and not isinstance(got, plain):
            return f"`{type(got).__name__}` has no such field - at `{path}{name}`"
    return None


def _members(value: Any) -> dict[str, Any] | None:
    """Return the parts of a value by their paths, or None if it has none."""
    if isinstance(value, Mapping):
        return {f".{key}": part for key, part in value.items()}
    if isinstance(value, list | tuple):
        return {f"[{i}]": part for i, part in enumerate(value)}
    if model_fields := getattr(type(value), "__pydantic_fields__", None):
        names = {name: name for name in model_fields} | {f.alias: name for name, f in model_fields.items() if f.alias}
        extra = getattr(value, "__pydantic_extra__", None) or {}
        return {f".{key}": getattr(value, name, None) for key, name in names.items()} | (_members(extra) or {})
    if isinstance(value, msgspec.Struct):
        return _members(dict(zip(value.__struct_encode_fields__, msgspec.structs.astuple(value), strict=True)))
    if dataclasses.is_dataclass(value):
        return {f".{f.name}": getattr(value, f.name, None) for f in dataclasses.fields(value)}
    return None


def _typed_dict(fields: dict[str, Any]) -> Any:
    # Before Python 3.12, pydantic accepts only the TypedDict of typing_extensions, which it has imported.
    make: Any = sys.modules.get("typing_extensions", typing).TypedDict
    return make("Arguments", fields)


def _fields(annotation: Any) -> dict[str, Any]:
    """Return the annotations of a class whose instances are JSON objects."""
    if not isinstance(annotation, type):
        return {}
    if model_fields := getattr(annotation, "__pydantic_fields__", None):
        return {field.alias or name: field.annotation for name, field in model_fields.items()}
    if dataclasses.is_dataclass(annotation) or issubclass(annotation, dict | tuple | msgspec.Struct):
        return typing.get_type_hints(annotation, include_extras=True)
    return {}


def _parts(annotation: Any, seen: set[int]) -> Iterator[Any]:
    yield annotation
    if isinstance(annotation, type):
        if id(annotation) in seen:
            return
        seen.add(id(annotation))
    for part in (*typing.get_args(annotation), *_fields(annotation).values()):
        yield from _parts(part, seen)


def _is_pydantic(part: Any) -> bool:
    package = str(getattr(part, "__module__", "")).partition(".")[0]
    return package in ("pydantic", "pydantic_core", "annotated_types") or hasattr(part, "__pydantic_validator__")


def _pydantic(annotation: Any) -> tuple[Callable[[Any], bytes], Callable[[Any], Any]]:
    import pydantic

    def write(value: object) -> bytes:
        return writer.dump_json(value, by_alias=True, round_trip=True)

    writer = pydantic.TypeAdapter[Any](Any)
    reader = pydantic.TypeAdapter(annotation)
    return write, lambda data: reader.validate_json(bytes(data))


def _describe(error: Exception) -> str:
    if errors := getattr(error, "errors", None):  # The text of pydantic would quote the values.
        return "; ".join(f"{e['msg']} - at `{'.'.join(['$', *map(str, e['loc'])])}`" for e in errors()[:5])
    return str(error)


_SEQUENCES = (list, set, frozenset, tuple, collections.abc.Sequence)
_MAPPINGS = (dict, collections.abc.Mapping)


def _adapt(value: Any, annotation: Any) -> Any:
    """Accept what other languages write: null for an empty list or map, and a string for an integer beyond 2**53."""
    origin, args = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
    if origin in (Annotated, NotRequired, typing.Required):
        return _adapt(value, args[0])
    if origin in (Union, types.UnionType):
        options = [option for option in args if option is not type(None)]
        return _adapt(value, options[0]) if value is not None and len(options) == 1 else value
    if origin in _SEQUENCES and isinstance(value, list | None):
        uniform = len(args) == 1 or args[1:] == (...,)
        return [_adapt(part, args[0] if uniform else Any) for part in value or ()]
    if origin in _MAPPINGS and isinstance(value, dict | None):
        return {key: _adapt(part, args[1] if args else Any) for key, part in (value or {}).items()}
    if origin is int and isinstance(value, str) and value.removeprefix("-").isdecimal() and abs(int(value)) >= 2**53:
        return int(value)
    if isinstance(value, dict):
        fields = _fields(origin)
        return {key: _adapt(part, fields.get(key, Any)) for key, part in value.items()}
    return value
