"""The configuration of the Django app."""

from typing import Any

from django.apps import AppConfig
from django.db import connections, router
from django.db.migrations.loader import MigrationLoader
from django.db.models.signals import pre_migrate

from leasehold.django._schema import create_table


class LeaseholdConfig(AppConfig):
    """The app, which routers and commands know as ``leasehold``."""

    name = "leasehold.django"
    label = "leasehold"

    def ready(self) -> None:
        pre_migrate.connect(_create_without_migrations, sender=self)


def _create_without_migrations(app_config: AppConfig, using: str, **kwargs: Any) -> None:
    """Creates the tables for tests that skip migrations. From the models, Django would get the wrong types and keys."""
    module, _ = MigrationLoader.migrations_module(app_config.label)
    if module is not None:
        return
    for model in app_config.get_models():
        if router.allow_migrate_model(using, model):
            with connections[using].schema_editor() as editor:
                create_table(editor, model._meta.db_table)
