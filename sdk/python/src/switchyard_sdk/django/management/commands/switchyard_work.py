"""`manage.py switchyard_work`."""

import os
import sys
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError, CommandParser
from django.db import connections

from ....errors import InvalidArguments
from ....worker import cli, run
from ..._api import task_backends
from ...backend import Backend
from ...worker import BACKEND_VARIABLE


class Command(BaseCommand):
    help = "Runs the tasks of a Switchyard backend until SIGTERM or Ctrl-C."

    def add_arguments(self, parser: CommandParser) -> None:
        parser.add_argument("--backend", default="default", metavar="ALIAS", help="its name in TASKS")
        cli.add_arguments(parser)

    def handle(self, *args: Any, **options: Any) -> None:
        alias = os.environ[BACKEND_VARIABLE] = options["backend"]
        try:
            if not isinstance(task_backends[alias], Backend):
                raise CommandError(f'TASKS[{alias!r}]["BACKEND"] is not "switchyard_sdk.django.Backend"')
            chosen = cli.options_of(options)
        except (ImproperlyConfigured, InvalidArguments) as error:
            raise CommandError(error) from None
        for other, config in task_backends.settings.items():
            if other != alias and config.get("BACKEND") == task_backends.settings[alias]["BACKEND"]:
                self.stderr.write(f"the tasks of TASKS[{other!r}] need another worker, with --backend {other}")
        connections.close_all()  # This process only supervises.
        sys.exit(run("switchyard_sdk.django.worker:load", chosen))
