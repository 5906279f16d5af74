"""What the children of `manage.py switchyard_work` load."""

import hashlib
import logging
import os

import django
from django.conf import settings

from .. import _strict
from ..app import App
from . import connections, discovery
from .backend import backend_of

BACKEND_VARIABLE = "DJANGO_TASKS_BACKEND"


def load() -> App:
    django.setup()
    discovery.import_tasks()
    if settings.DEBUG and not logging.root.handlers:  # Django then prints its records itself.
        logging.getLogger("django").propagate = False
    backend = backend_of(os.environ.get(BACKEND_VARIABLE, "default"))
    app = backend.app
    if app.strict:
        app.name = app.name or _owner(backend.alias)
    elif app.schedules and not app.name:
        _strict.advise('without OPTIONS["name"], a schedule goes on firing after it is removed from the code')
    app._more_queues = sorted(backend._worked_queues())
    backend._adopt_foreign_tasks()
    connections.install(app)
    return app


def _owner(alias: str) -> str:
    """Name the owner of the schedules. Two projects with one name would delete each other's."""
    project = repr([settings.SETTINGS_MODULE, alias, *sorted(settings.INSTALLED_APPS)])
    return "django-" + hashlib.sha256(project.encode()).hexdigest()[:12]
