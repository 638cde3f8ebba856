"""Keeps a call or job without `db` from being marked as done while a transaction could still undo its work."""

from __future__ import annotations

import sys
from typing import Any

from leasehold._db import application, around, sections
from leasehold._mistakes import RunningWork
from leasehold._names import Named


def check_outside(named: Named[Any], name: str | None = None) -> None:
    """Refuses a call or job without `db` inside an open transaction. `name` is the one that a function has computed."""
    if not around.is_possible() or named.is_unrelated:
        return
    found = around.find()
    if found.own.ids or found.inherited.works:
        application.report_marker(name or str(named), "before")


class WorkWithoutDb(RunningWork):
    """Surrounds the work of a call or job without `db`, which may write in SQLAlchemy's unseen transactions."""

    _section: sections.Section | None = None

    def __init__(self, named: Named[Any], name: str) -> None:
        if "sqlalchemy" in sys.modules and not named.is_unrelated:
            self._section = sections.of_work.enter(name)

    def __exit__(self, kind: object = None, *_: object) -> None:
        self.has_ended = True
        if (section := self._section) is not None:
            section.has_ended = True
            # The work has left its own writes uncommitted. An error would make its caller repeat it.
            if kind is None and around.find().own.applications:
                application.report_marker(section.name, "after")
