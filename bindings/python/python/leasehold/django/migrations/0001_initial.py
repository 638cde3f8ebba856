"""Creates the two tables, or accepts those that exist."""

from typing import Any

from django.db import migrations, models

from leasehold.django._fields import HAS_COMPOSITE_KEYS, ExactTextField
from leasehold.django._schema import AdoptOrCreateModel


def _key_fields() -> list[tuple[str, Any]]:
    """Only the model depends on Django's version. The table is the same, so an upgrade needs no migration."""
    if HAS_COMPOSITE_KEYS:
        return [("pk", models.CompositePrimaryKey("name", "slot", serialize=False)), ("name", ExactTextField())]
    return [("name", ExactTextField(primary_key=True, serialize=False))]


class Migration(migrations.Migration):
    initial = True

    operations = (
        AdoptOrCreateModel(
            name="Done",
            fields=[
                *_key_fields(),
                ("slot", ExactTextField()),
                ("run", ExactTextField()),
                ("result", ExactTextField(null=True)),
                ("expires_ms", models.BigIntegerField()),
            ],
            options={"db_table": "leasehold_done", "default_permissions": ()},
        ),
        AdoptOrCreateModel(
            name="Fence",
            fields=[
                ("resource", ExactTextField(primary_key=True, serialize=False)),
                ("token", models.BigIntegerField()),
            ],
            options={"db_table": "leasehold_fence", "default_permissions": ()},
        ),
    )
