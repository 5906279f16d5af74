from django.db import migrations

from ._operations import run_file


class Migration(migrations.Migration):
    operations = (run_file("0001_initial.sql"),)
