"""Values as JSON, checked against their annotations. Pydantic checks those that use it, and msgspec the rest."""

import collections
import functools
import os
import re
from collections.abc import Callable, Iterable, Mapping
from datetime import time
from typing import Any, NotRequired

import msgspec

from . import _strict, _wire
from ._json import _annotations, _changes, _dropped, _values
from ._json._declared import Declared

# Outside strict mode, so many values of a codec are searched for something to warn of.
_SEARCHED = 100
# The messages of msgspec that name only types and declared fields.
_QUOTES_NO_DATA = re.compile(r"(Expected `[^`]+`, got `\w+`|Object missing required field `[^`]+`)( - at `[^`]+`)?")


class Mismatch(Exception):
    """A value does not fit its type. The message names the field."""

    def __init__(self, message: str, redacted: str = "") -> None:
        super().__init__(message)
        self._redacted = redacted or "a value does not fit its type; with value codecs, the details are withheld"

    def text(self, redact: object) -> str:
        """Errors are stored readable, so an app with codecs needs a text that quotes no values and no keys."""
        return self._redacted if redact else str(self)


class Codec:
    def __init__(self, annotation: Any, check: _values.Check = "bytes", kind: str = "", strict: bool = False) -> None:
        self.kind = kind
        self._check = check
        self._strict = strict
        self._pydantic = _annotations.uses_pydantic(annotation)
        self._annotation = _annotations.readable(annotation, not self._pydantic)
        self._searches = _SEARCHED if self._pydantic and not strict else 0
        self._has_times = _annotations.mentions(annotation, time)
        self._texts = _annotations.reinterprets_text(self._annotation)
        self._dump: Callable[[Any], bytes]
        self._load: Callable[[Any], Any]
        if self._pydantic:
            self._dump, self._load = _pydantic(self._annotation, strict)
        else:
            self._dump = dump
            self._load = msgspec.json.Decoder(self._annotation, dec_hook=_annotations.read).decode
        try:
            self.takes_none = self._load(b"null") is None
        except Exception:  # A validator can raise anything.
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
            if isinstance(value, _wire.Signaled) and self.takes_none:  # Code from when `signal` returned None.
                return b"null"
            plain = msgspec.json.decode(data)
            raise Mismatch(
                _values.loss(value, plain, "$", "numbers") or _describe(error), _redact(error, self.declared)
            ) from None
        if received != value:
            if (moved := _values.with_whole_offsets(value)) is not value:
                return self.encode(moved)
            self._compare(value, received)
        if self._has_times and _values.has_zone_without_offset(value):
            self._object_to("a `time` arrives without its zone", "send a `datetime`, or the zone's name")
        if self._searches > 0:
            self._searches -= 1
            for model, _ in _values.unset_fields(value):
                _strict.advise(f"{self.kind}: the unset fields of `{type(model).__name__}` arrive as set")
        return data

    def _compare(self, sent: object, received: object) -> None:
        if loss := _values.loss(sent, received, "$", self._check):
            raise Mismatch(loss)
        if change := _values.change(sent, received, "$", self._texts):
            self._object_to(change, "annotate its exact type")
        elif change := _changes.find(sent, received, self._dump, self._texts):
            subject = self.kind if self._check == "types" else f"the result of {self.kind}"
            _strict.warn(f"{subject}: {change}; check the annotation")

    def _object_to(self, change: str, remedy: str) -> None:
        summary = change.partition(" - at ")[0]  # Paths can hold data, and would make each warning new.
        if self._check != "types":
            _strict.warn(f"the result of {self.kind}: {summary}; {remedy}")
        elif self._strict:
            raise Mismatch(f"{change}; {remedy}")
        else:
            _strict.advise(f"{self.kind}: {summary}; {remedy}")

    def decode(self, data: bytes | msgspec.Raw) -> Any:
        try:
            return self._load(data)
        except (ValueError, RecursionError, msgspec.DecodeError) as error:
            problem = _describe(error)
            redacted = _redact(error, self.declared)
        try:
            return self._load(dump(_annotations.adapt(msgspec.json.decode(data), self._annotation)))
        except ValueError, RecursionError, msgspec.DecodeError:
            raise Mismatch(problem, redacted) from None

    @functools.cached_property
    def declared(self) -> Declared:
        return Declared(self._annotation)

    def dropped(self, data: bytes | msgspec.Raw) -> list[str]:
        """Return the paths of the fields that `decode` ignores, in data that it accepts."""
        try:
            write = dump if self.declared.computed else self._dump  # Only that one writes computed fields.
            return _dropped.find(data, self.declared, self.decode, write) if self.declared.records else []
        except Exception as error:  # Validators run again, and can raise anything. The value itself is fine.
            _strict.warn(f"cannot search a value of {self.kind or 'a step'} for dropped fields: {type(error).__name__}")
            return []

    def _unwritable(self, value: object, path: str, depth: int) -> str:
        """Return the path of the part that cannot be written."""
        for step, part in (_values.members(value) or {}).items() if depth < 10 else ():
            try:
                self._dump(part)
            except Exception:
                return self._unwritable(part, path + step, depth + 1)
        return path


class Signature:
    """Turns the arguments of a function into a JSON object and back, and likewise its result."""

    def __init__(self, fn: Callable[..., Any], kind: str = "", strict: bool = False) -> None:
        self._fn = fn
        self._kind = kind
        self._strict = strict
        self._signature = _annotations.signature(fn)
        parameters = self._signature.parameters.values()
        for p in parameters:
            if p.kind not in (p.POSITIONAL_OR_KEYWORD, p.KEYWORD_ONLY):
                raise TypeError(
                    f"{fn.__qualname__}: arguments travel by name, so `{p}` cannot be a parameter of a task"
                )
        self._positional = [p.name for p in parameters if p.kind is p.POSITIONAL_OR_KEYWORD]
        self._names = {p.name for p in parameters}
        self.required = {p.name for p in parameters if p.default is p.empty}
        self._iterables: list[str] = []
        self._codecs: tuple[Codec, Codec] | None = None

    def by_name(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        return dict(zip(self._positional, args, strict=False), **kwargs)

    def bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        named = self.by_name(args, kwargs)
        if len(named) != len(args) + len(kwargs) or not self._names.issuperset(kwargs):
            try:
                self._signature.bind(*args, **kwargs)
            except TypeError as error:
                raise Mismatch(str(error), str(error)) from None
        for name in self._iterables:
            if isinstance(named.get(name), Iterable) and not isinstance(named[name], str | bytes):
                named[name] = list(named[name])
        return named

    def decode(self, payload: bytes | msgspec.Raw) -> dict[str, Any]:
        named: dict[str, Any] = self.codecs[0].decode(payload)
        return named

    def always_sent(self) -> set[str]:
        """Return the arguments that a failure handler can rely on."""
        return self.required

    @property
    def codecs(self) -> tuple[Codec, Codec]:
        """Those of the arguments and of the result. They are made late, when forward references can be resolved."""
        if self._codecs is None:
            try:
                hints = _annotations.hints(self._fn)
                result = Codec(hints.pop("return", Any), "bytes", self._kind, self._strict)
                self._iterables = [name for name, hint in hints.items() if _annotations.is_iterable(hint)]
                unions = not any(map(_annotations.uses_pydantic, hints.values()))
                fields = {
                    name: _annotations.readable(hints.get(name, Any), unions) for name in self._signature.parameters
                }
                fields |= {name: NotRequired[fields[name]] for name in self._names - self.required}
                self._codecs = Codec(_annotations.typed_dict(fields), "types", self._kind, self._strict), result
            except (NameError, TypeError) as error:
                raise TypeError(f"{self._fn.__qualname__}: its annotations cannot describe JSON: {error}") from error
        return self._codecs


def _other(value: object) -> object:
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    if hasattr(value, "__pydantic_serializer__") and not isinstance(value, type):
        return msgspec.Raw(value.__pydantic_serializer__.to_json(value, by_alias=True))
    if (base := _values.as_base(value)) is not value:
        return base
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, range | collections.deque):
        return list(value)
    raise TypeError(f"the type {type(value).__qualname__} cannot be written as JSON")


dump = msgspec.json.Encoder(enc_hook=_other).encode


def _pydantic(annotation: Any, strict: bool) -> tuple[Callable[[Any], bytes], Callable[[Any], Any]]:
    import pydantic

    def write(value: object) -> bytes:
        value = _values.with_needed_fields_set(value) if strict else value
        return writer.dump_json(value, by_alias=True, round_trip=True, exclude_unset=strict)

    writer = pydantic.TypeAdapter[Any](Any)
    reader = pydantic.TypeAdapter(annotation)
    return write, lambda data: reader.validate_json(bytes(data))


def _describe(error: Exception) -> str:
    if errors := getattr(error, "errors", None):  # The text of pydantic would quote the values.
        return "; ".join(f"{e['msg']} - at `{'.'.join(['$', *map(str, e['loc'])])}`" for e in errors()[:5])
    return str(error)


def _redact(error: Exception, declared: Declared) -> str:
    if errors := getattr(error, "errors", None):
        places = (f"{e['type']} - at `{'.'.join(['$', *declared.path(e['loc'])])}`" for e in errors()[:5])
        return "pydantic reports " + ", ".join(places)
    return str(error) if _QUOTES_NO_DATA.fullmatch(str(error)) else ""
