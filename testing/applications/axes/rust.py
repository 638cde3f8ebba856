"""The axes of Rust, from the documentation of sqlx, Serde and Tokio.

| `do` | the step |
|---|---|
| `give` | gives a result of the kind `form` |
| `duplicate` | inserts `account` again |
| `as_user`, `show_user` | runs `body` with a task-local value, or records that |
| `show_settings` | records the connection's isolation level and timeouts |
| `note_in_driver_transaction` | writes a note in sqlx's `begin()`, and then `commits` or drops that transaction |
"""

from shapes import Habit, Shape, sample, step

from axes import common

RUST = ("rust",)
UNSTORABLE_RESULTS = ("not_a_number", "pairs_as_keys", "large_text")


def _has_server(shape: Shape) -> bool:
    return shape.database != "sqlite"


HABITS = [
    Habit("context", "task-local", RUST, around=step("as_user", name="caller"), first=[step("show_user")]),
    Habit("context", "settings", RUST, _has_server, first=[step("show_settings")], after=[step("show_settings")]),
    *(
        Habit("result", form, RUST, last=[step("give", form=form, receipt="{receipt}")])
        for form in ("struct", *UNSTORABLE_RESULTS)
    ),
    Habit(
        "failure",
        "duplicate key",
        RUST,
        lambda shape: shape.work == "unflushed",
        last=[step("duplicate", account="{account}")],
    ),
    *(
        Habit(
            "sqlx transaction",
            ending,
            RUST,
            lambda shape: shape.database in ("mysql", "mariadb"),
            last=[step("note_in_driver_transaction", name="{receipt}-sqlx", commits=ending == "committed")],
        )
        for ending in ("committed", "dropped")
    ),
    *common.versioned_rows(RUST, _has_server),
]

SAMPLES = [
    sample(HABITS, {"result": "struct"}, database="mysql", calls=("call", "lock"), keys="one account", strict=True),
    sample(HABITS, {"sqlx transaction": "dropped"}, database="mysql"),
]
