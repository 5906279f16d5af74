"""Imports the modules that declare tasks, since a worker takes only the kinds that it knows."""

import importlib
import logging
import os
import re
from collections.abc import Iterator
from pathlib import Path

from django.apps import AppConfig, apps
from django.conf import settings
from django.utils.module_loading import autodiscover_modules

_DECORATOR = re.compile(rb"^@(\w+(\(.*\))?\.)*(batch_)?task\b", re.MULTILINE)
_SKIPPED = re.compile(r"tests?(_.*)?|.*_tests?|conftest|migrations|node_modules|__main__|__pycache__")


def import_tasks() -> None:
    autodiscover_modules("tasks")
    if urls := getattr(settings, "ROOT_URLCONF", None):  # Tasks can be declared in any module that views import.
        importlib.import_module(urls)
    for config in apps.get_app_configs():
        for name, file in () if config.name.startswith("django.") else _modules(config):
            try:
                if _DECORATOR.search(file.read_bytes()):
                    importlib.import_module(name)
            except Exception:  # It may be a module that nothing uses.
                logging.getLogger("switchyard").warning("cannot import %s, so its tasks will wait", name, exc_info=True)


def _modules(config: AppConfig) -> Iterator[tuple[str, Path]]:
    for directory, packages, files in os.walk(config.path):
        packages[:] = sorted(filter(_is_searched, packages))
        for file in (Path(directory, name) for name in sorted(files)):
            if file.suffix == ".py" and _is_searched(file.stem):
                parts = file.relative_to(config.path).with_suffix("").parts
                yield ".".join([config.name, *parts]).removesuffix(".__init__"), file


def _is_searched(name: str) -> bool:
    return name.isidentifier() and not _SKIPPED.fullmatch(name)
