from importlib.resources import files
from typing import Any

from django.db import migrations

SQL = files(__package__).joinpath("0001_initial.sql").read_text("utf-8")


class RunOnPostgreSQL(migrations.RunSQL):
    def database_forwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        if schema_editor.connection.vendor == "postgresql":
            super().database_forwards(app_label, schema_editor, from_state, to_state)


class Migration(migrations.Migration):
    # Going back keeps the schema, which may hold tasks.
    operations = (RunOnPostgreSQL([SQL], migrations.RunSQL.noop),)
