"""Teaches Alembic's autogenerate that SQLite's ``leasehold_done`` has two forms. Importing this registers the hook.

`done_table` must be one statement, so on SQLite it indexes the expiry with a unique constraint. Other tables have the
index ``leasehold_done_expiry``. Either is enough, but a `Table` can describe only one.
"""

from typing import Any

import alembic.util
from alembic.autogenerate import comparators
from alembic.autogenerate.api import AutogenContext
from alembic.operations.ops import CreateIndexOp, ModifyTableOps
from sqlalchemy import Table

# Versions without priorities run their own comparisons first.
_AFTER_OTHERS: dict[str, Any] = {}
if hasattr(alembic.util, "DispatchPriority"):
    _AFTER_OTHERS["priority"] = alembic.util.DispatchPriority.LAST


@comparators.dispatch_for("table", **_AFTER_OTHERS)
def _omit_redundant_index(
    context: AutogenContext,
    changes: ModifyTableOps,
    schema: str | None,
    name: str,
    existing: Table | None,
    wanted: Table | None,
) -> None:
    if name != "leasehold_done" or existing is None:
        return
    constraints = context.inspector.get_unique_constraints(name, schema=schema)
    if any(constraint["column_names"][0] == "expires_ms" for constraint in constraints):
        changes.ops = [change for change in changes.ops if not _adds_expiry_index(change)]


def _adds_expiry_index(change: object) -> bool:
    return isinstance(change, CreateIndexOp) and change.index_name == "leasehold_done_expiry"
