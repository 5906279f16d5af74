"""The types of one task's payload and result, from the annotations of its batch handler."""

import functools
import operator
import types
from collections.abc import Callable, Mapping
from typing import Any, Union, get_args, get_origin

import msgspec

from ._codec import Codec, Mismatch, Signature
from ._json import _annotations
from .batching import BatchItem


class BatchSignature(Signature):
    """The task has one argument, whose JSON is the whole payload."""

    def __init__(self, fn: Callable[..., Any], kind: str, strict: bool) -> None:
        super().__init__(lambda payload=None: None, kind, strict)
        self._fn = fn

    def by_name(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        return args[0] if args else None

    def bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        if len(args) != 1 or kwargs:
            problem = "it has a batch handler, so it takes the payload of one task as its only, positional argument"
            raise Mismatch(problem, problem)
        return args[0]

    def decode(self, payload: bytes | msgspec.Raw) -> dict[str, Any]:
        return {"payload": self.codecs[0].decode(payload)}

    def always_sent(self) -> set[str]:
        return set(_annotations._fields(self._types()[0]))

    @property
    def codecs(self) -> tuple[Codec, Codec]:
        if self._codecs is None:
            payload, result = self._types()
            self._codecs = (
                Codec(payload, "types", self._kind, self._strict),
                Codec(result, "bytes", self._kind, self._strict),
            )
        return self._codecs

    def _types(self) -> tuple[Any, Any]:
        hints = _annotations.hints(self._fn)
        parameter = next(iter(_annotations.signature(self._fn).parameters))
        item = _annotations.unaliased(_argument(hints.get(parameter), 0))
        if item is not Any and (get_origin(item) or item) is not BatchItem:
            raise TypeError(f"{self._fn.__qualname__}: annotate `{parameter}` as Sequence[BatchItem[YourPayload]]")
        return _argument(item, 0), _result_type(hints.get("return", Any))


def _argument(annotation: Any, index: int) -> Any:
    arguments = get_args(_annotations.unaliased(annotation))
    return arguments[index] if index < len(arguments) else Any


def _members(annotation: Any) -> tuple[Any, ...]:
    annotation = _annotations.unaliased(annotation)
    if get_origin(annotation) is not Union:
        return (annotation,)
    return tuple(member for option in get_args(annotation) for member in _members(option))


def _result_type(returned: Any) -> Any:
    options: list[Any] = []
    for container in _members(returned):
        origin = get_origin(container)
        if container is types.NoneType:
            options.append(container)
        elif isinstance(origin, type) and issubclass(origin, Mapping):
            options += [*_members(_argument(container, 1)), types.NoneType]  # An item can be left out.
        else:
            options += _members(_argument(container, 0))
    values = [one for one in options if not (isinstance(one, type) and issubclass(one, BaseException))]
    if not values or Any in values or object in values:
        return Any
    return functools.reduce(operator.or_, values)
