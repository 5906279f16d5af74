"""Annotations as descriptions of JSON."""

import annotationlib
import collections.abc
import contextlib
import dataclasses
import inspect
import os
import sys
import types
import typing
from collections.abc import Callable, Iterator
from typing import Annotated, Any, NotRequired, Union

import msgspec

from .._strict import warn
from ._times import real_class


def signature(fn: Callable[..., Any]) -> inspect.Signature:
    """Unlike plain `inspect.signature`, it accepts names that are defined later, or only for a type checker."""
    return inspect.signature(fn, annotation_format=annotationlib.Format.FORWARDREF)


def declared(fn: Callable[..., Any]) -> dict[str, Any]:
    """Return the annotations as they are written, with a `ForwardRef` for each name that is not defined."""
    return annotationlib.get_annotations(fn, format=annotationlib.Format.FORWARDREF)


def hints(fn: Callable[..., Any]) -> dict[str, Any]:
    """Return the annotations of a function, without those that name something that is not there at run time."""
    with contextlib.suppress(NameError):
        return typing.get_type_hints(fn, include_extras=True)
    found: dict[str, Any] = {}
    type_params = getattr(fn, "__type_params__", ())
    for name, annotation in declared(fn).items():
        try:
            one = types.SimpleNamespace(__annotations__={name: annotation}, __type_params__=type_params)
            found |= typing.get_type_hints(one, inspect.unwrap(fn).__globals__, include_extras=True)
        except NameError as error:
            warn(f"{fn.__qualname__}: `{name}` must be plain JSON, because {error} at run time")
    return found


def unaliased(annotation: Any) -> Any:
    """Return what the name from a `type` statement stands for, and any other annotation as it is."""
    alias = typing.get_origin(annotation) or annotation
    if not isinstance(alias, typing.TypeAliasType):
        return annotation
    value = alias.__value__
    given = dict(zip(alias.__type_params__, typing.get_args(annotation), strict=False))
    if isinstance(value, typing.TypeVar):
        value = given.get(value, Any)
    elif given and not isinstance(value, type) and (parameters := getattr(value, "__parameters__", ())):
        value = value[tuple(given.get(parameter, Any) for parameter in parameters)]
    return unaliased(value)


def is_iterable(annotation: Any) -> bool:
    annotation = unaliased(annotation)
    return (typing.get_origin(annotation) or annotation) is collections.abc.Iterable


class _Either(type):
    """Stands for a union that msgspec cannot tell apart. `read` takes the first of its options that fits exactly."""

    options: list[Any]

    def __instancecheck__(cls, instance: object) -> bool:
        return True


def readable(annotation: Any, unions: bool) -> Any:
    """Return an annotation that means the same, and that a decoder knows."""
    if (value := unaliased(annotation)) is not annotation:
        alias = typing.get_origin(annotation) or annotation
        recursive = mentions(alias.__value__, alias)
        return annotation if recursive else readable(value, unions)
    origin = typing.get_origin(annotation)
    args = typing.get_args(annotation)
    if annotation is object:
        return Any
    if is_iterable(annotation):
        return types.GenericAlias(list, readable(args[0], unions) if args else Any)
    if origin not in (*_SEQUENCES, *_MAPPINGS, Union) or not args:
        return annotation
    args = tuple(readable(arg, unions) for arg in args)
    if origin is not Union:
        return types.GenericAlias(origin, args)
    union: Any = Union
    try:
        if unions:
            msgspec.json.Decoder(union[args])
    except TypeError:
        return _Either(str(annotation), (), {"options": sorted(args, key=lambda option: option is str)})
    return union[args]


def read(annotation: type, value: object) -> object:
    """Read the types that msgspec leaves to its hook."""
    if isinstance(annotation, _Either):
        fitting = []
        for option in annotation.options:
            with contextlib.suppress(msgspec.ValidationError):
                fitting.append(msgspec.json.decode(msgspec.json.encode(value), type=option, dec_hook=read))
                if msgspec.to_builtins(fitting[-1], enc_hook=str) == value:
                    return fitting[-1]
        if fitting:
            return fitting[0]
    elif isinstance(annotation, type):
        make: Callable[[Any], object] = annotation
        for base, written in (os.PathLike, str), (str, str), (int, int), (float, float), (float, int):
            if issubclass(annotation, base) and type(value) is written:
                return make(value)
        # An annotation that is resolved under freezegun names its subclass, which takes real times for its own.
        real = real_class(annotation)
        moment: object = msgspec.convert(value, real) if real else None
        if real and isinstance(moment, annotation):
            return moment
    raise TypeError(f"cannot read a {annotation.__name__} from this JSON")


def uses_pydantic(annotation: Any) -> bool:
    return "pydantic" in sys.modules and any(map(_is_pydantic, _parts(annotation, set())))


def mentions(annotation: Any, wanted: object) -> bool:
    with contextlib.suppress(NameError):
        return any(part is wanted for part in _parts(annotation, set()))
    return True


def reinterprets_text(annotation: Any) -> bool:
    """Report whether a `str` is a valid value, and yet may be read as something else."""
    with contextlib.suppress(NameError):
        return any(isinstance(part, _Either) and str in part.options for part in _parts(annotation, set()))
    return False


def typed_dict(fields: dict[str, Any]) -> Any:
    make: Any = typing.TypedDict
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
    if isinstance(annotation, type | typing.TypeAliasType):
        if id(annotation) in seen:
            return
        seen.add(id(annotation))
    if isinstance(annotation, typing.TypeAliasType):
        yield from _parts(annotation.__value__, seen)
    elif isinstance(alias := typing.get_origin(annotation), typing.TypeAliasType):
        yield from _parts(alias, seen)
    for part in (*typing.get_args(annotation), *_fields(annotation).values()):
        yield from _parts(part, seen)


def _is_pydantic(part: Any) -> bool:
    package = str(getattr(part, "__module__", "")).partition(".")[0]
    return package in ("pydantic", "pydantic_core", "annotated_types") or hasattr(part, "__pydantic_validator__")


_SEQUENCES = (list, set, frozenset, tuple, collections.abc.Sequence)
_MAPPINGS = (dict, collections.abc.Mapping)


def adapt(value: Any, annotation: Any) -> Any:
    """Accept what other languages write: null for an empty list or map, and a string for an integer beyond 2**53."""
    annotation = unaliased(annotation)
    origin = typing.get_origin(annotation) or annotation
    args = typing.get_args(annotation)
    if origin in (Annotated, NotRequired, typing.Required, typing.ReadOnly):
        return adapt(value, args[0])
    if origin is Union:
        options = [option for option in args if option is not type(None)]
        return adapt(value, options[0]) if value is not None and len(options) == 1 else value
    if origin in _SEQUENCES and isinstance(value, list | None):
        uniform = len(args) == 1 or args[1:] == (...,)
        return [adapt(part, args[0] if uniform else Any) for part in value or ()]
    if origin in _MAPPINGS and isinstance(value, dict | None):
        return {key: adapt(part, args[1] if args else Any) for key, part in (value or {}).items()}
    if origin is int and isinstance(value, str) and value.removeprefix("-").isdecimal() and abs(int(value)) >= 2**53:
        return int(value)
    if isinstance(value, dict):
        fields = _fields(origin)
        return {key: adapt(part, fields.get(key, Any)) for key, part in value.items()}
    return value
