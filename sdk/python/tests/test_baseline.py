"""Programs keep working from one release to the next. At a release, `make baselines` records what is new."""

import argparse
import inspect
import os
import re
from pathlib import Path

import switchyard_sdk
from switchyard_sdk import otel, testing, values, worker
from switchyard_sdk.worker import cli

BASELINE = Path(__file__).with_name("baseline.txt")


def names(prefix, thing):
    yield prefix
    if inspect.isfunction(thing):
        for place, p in enumerate(inspect.signature(thing).parameters.values()):
            mark = {p.KEYWORD_ONLY: "", p.VAR_KEYWORD: "**"}.get(p.kind, f"{place}: ")
            yield f"{prefix}({mark}{p.name})"
    elif inspect.isclass(thing):
        for owner in (c for c in thing.__mro__ if c.__module__.startswith("switchyard_sdk")):
            for name, member in {**inspect.get_annotations(owner), **vars(owner)}.items():
                if not name.startswith("_") or (
                    name == "__init__" and issubclass(thing, Exception | switchyard_sdk.App)
                ):
                    yield from names(f"{prefix}.{name}", member if inspect.isfunction(member) else None)


def surface():
    public = {name: getattr(module, name) for module in (switchyard_sdk, values, worker) for name in module.__all__}
    public |= {"Yard": testing.Yard, "Attempt": testing.Attempt, "instrument": otel.instrument}
    cli.add_arguments(parser := argparse.ArgumentParser())
    return {line for name, thing in public.items() for line in names(name, thing)} | set(parser._option_string_actions)


def test_nothing_public_is_removed():
    now = surface()
    # Older lines give `**options` a position, which no caller can rely on.
    missing = set(BASELINE.read_text().splitlines()) - now
    variadic = re.compile(r"\(\d+: (?=kwargs|options|settings|selection|times|popen)")
    assert {line for line in missing if variadic.sub("(**", line) not in now} == set()
    if os.environ.get("RECORD_BASELINE"):
        BASELINE.write_text("".join(sorted(line + "\n" for line in surface())))
