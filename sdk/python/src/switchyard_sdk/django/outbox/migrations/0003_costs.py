from django.db import migrations

from ._operations import run_file


class Migration(migrations.Migration):
    dependencies = (("switchyard_outbox", "0002_options"),)
    operations = (run_file("0003_costs.sql"),)
