"""What the children of `manage.py switchyard_work` load."""

import hashlib
import json
import logging
import os

import django
from django.conf import settings

from .. import _strict
from ..app import App
from . import connections, discovery
from .backend import backend_of

BACKEND_VARIABLE = "DJANGO_TASKS_BACKEND"
_NAMES_OF_UTC = "UTC", "UCT", "GMT", "GMT0", "GMT+0", "GMT-0", "Greenwich", "Universal", "Zulu"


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
    _warn_of_zones(app)
    app._more_queues = sorted(backend._worked_queues())
    backend._adopt_foreign_tasks()
    connections.install(app)
    return app


def _warn_of_zones(app: App) -> None:
    """A schedule that names its zone is taken at its word."""
    zone = settings.TIME_ZONE
    if not zone or zone.removeprefix("Etc/") in _NAMES_OF_UTC:
        return
    for schedule in app.schedules:
        spec = json.loads(schedule.spec)
        if "cron" in spec and not spec.get("time_zone"):
            app._start_warnings.append(
                f"schedule {schedule.name!r} fires in UTC, although TIME_ZONE is {zone!r}; "
                'pass time_zone=settings.TIME_ZONE, or time_zone="UTC" if that is meant'
            )


def _owner(alias: str) -> str:
    """Name the owner of the schedules. Two projects with one name would delete each other's."""
    project = repr([settings.SETTINGS_MODULE, alias, *sorted(settings.INSTALLED_APPS)])
    return "django-" + hashlib.sha256(project.encode()).hexdigest()[:12]
