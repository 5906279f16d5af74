"""What the children of `manage.py switchyard_work` load."""

from __future__ import annotations

import importlib
import logging
import os
from collections.abc import Iterator

import django
from django.conf import settings
from django.db import close_old_connections, reset_queries
from django.utils.module_loading import autodiscover_modules

from ..app import App
from ..job import Job
from .backend import get_app

BACKEND_VARIABLE = "DJANGO_TASKS_BACKEND"


def load() -> App:
    django.setup()
    autodiscover_modules("tasks")
    if urls := getattr(settings, "ROOT_URLCONF", None):  # Tasks can be declared in any module that views import.
        importlib.import_module(urls)
    if settings.DEBUG and not logging.root.handlers:  # Django then prints its records itself.
        logging.getLogger("django").propagate = False
    app = get_app(os.environ.get(BACKEND_VARIABLE, "default"))

    @app.middleware
    def like_a_request(job: Job) -> Iterator[None]:
        if app.tasks[job.kind].is_async:
            yield
            return
        reset_queries()
        close_old_connections()
        try:
            yield
        finally:
            close_old_connections()

    return app
