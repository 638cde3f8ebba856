"""Creates the tables with the library's own SQL, so that they are the same for every language."""

from django.core.exceptions import ImproperlyConfigured
from django.db.backends.base.schema import BaseDatabaseSchemaEditor
from django.db.migrations import CreateModel
from django.db.migrations.state import ProjectState

from leasehold._db.django import DIALECTS
from leasehold._db.table import done_table
from leasehold._fence import fence_table

_STATEMENTS = {"leasehold_done": done_table, "leasehold_fence": fence_table}


def create_table(editor: BaseDatabaseSchemaEditor, table: str) -> None:
    """Creates a table unless it exists."""
    connection = editor.connection
    if connection.vendor not in DIALECTS:
        raise ImproperlyConfigured(
            f"leasehold.django needs PostgreSQL, MySQL, MariaDB or SQLite, and the database {connection.alias!r} is "
            f"{connection.vendor}: make a router's allow_migrate return False there for the app label 'leasehold'"
        )
    # IF NOT EXISTS is not enough: PostgreSQL refuses CREATE INDEX if another role owns the table.
    if editor.collect_sql or table not in connection.introspection.table_names():
        statement = _STATEMENTS[table](DIALECTS[connection.vendor])
        editor.execute(statement.strip(), params=None)


class AdoptOrCreateModel(CreateModel):
    """Adds a model whose table may exist already."""

    def database_forwards(
        self, app_label: str, schema_editor: BaseDatabaseSchemaEditor, from_state: ProjectState, to_state: ProjectState
    ) -> None:
        model = to_state.apps.get_model(app_label, self.name)
        if self.allow_migrate_model(schema_editor.connection.alias, model):
            create_table(schema_editor, model._meta.db_table)

    def database_backwards(
        self, app_label: str, schema_editor: BaseDatabaseSchemaEditor, from_state: ProjectState, to_state: ProjectState
    ) -> None:
        """Keeps the table. Other programs may use it, and without its rows, finished work would run again."""
