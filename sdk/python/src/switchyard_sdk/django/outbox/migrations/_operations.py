from importlib.resources import files
from typing import Any

from django.db import migrations


class RunOnPostgreSQL(migrations.RunSQL):
    def database_forwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        if schema_editor.connection.vendor == "postgresql":
            super().database_forwards(app_label, schema_editor, from_state, to_state)


def run_file(name: str) -> RunOnPostgreSQL:
    """Going back keeps the schema, which may hold tasks."""
    return RunOnPostgreSQL([files(__package__).joinpath(name).read_text("utf-8")], migrations.RunSQL.noop)
