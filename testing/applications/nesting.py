"""The table of nesting cases: what a lock does inside work with `db`, in every language.

In the names, a lock is *plain* without `db`, and *joined* with the `db` of the work around it. It is *kept* once its
block has ended while the transaction goes on. The *outermost* lock has `db`, and has begun the transaction. An
*unrelated* one has `db=False` or its like.
"""

from nesting_steps import (
    BUSY,
    FAIL,
    LONG,
    PAUSE,
    SHORT,
    TURN,
    USE_LIMITER,
    Row,
    Step,
    acquire,
    after_commit,
    ask,
    ask_without_wait,
    call,
    catch,
    elsewhere,
    in_scope,
    job,
    lock,
    mark,
    plain,
    probe,
    savepoint,
    together,
    transaction,
    wait_for,
    with_db,
    with_stranger,
)


def beside(first: Step, second: Step) -> Step:
    """Runs `second` in another branch, while the block of `first` is open."""
    holding = first | {"body": [mark("first"), wait_for("done")]}
    return together([holding], [wait_for("first"), second, mark("done")])


def behind(first: Step, second: Step) -> Step:
    """Runs `second` in another branch. The block of `first` is open at first, and then ends."""
    holding = first | {"body": [mark("first"), PAUSE, mark("leaves")]}
    return together([holding], [wait_for("first"), second])


ROWS = [
    # When a lease is released.
    Row("a plain lock is kept until the commit", [call(lock("a"), probe("a")), probe("a")], "held, free"),
    Row(
        "a plain lock is kept until the rollback",
        [catch(call(lock("a"), probe("a"), FAIL)), probe("a")],
        "held, failed, free",
    ),
    Row(
        "a plain lock is kept after its block has failed",
        [call(catch(lock("a", FAIL)), probe("a")), probe("a")],
        "failed, held, free",
    ),
    Row("a plain lock is kept by a job", [job(lock("a"), probe("a")), probe("a")], "held, free"),
    Row(
        "a plain lock is kept by the outermost lock",
        [with_db("a", lock("b"), probe("b")), probe("a"), probe("b")],
        "held, free, free",
    ),
    Row(
        "a plain lock is kept after the joined lock around it",
        [call(with_db("a", lock("b")), probe("b")), probe("b")],
        "held, free",
    ),
    Row(
        "a plain lock is kept after its savepoint is rolled back",
        [call(savepoint(lock("a"), FAIL), probe("a")), probe("a")],
        "held, free",
    ),
    Row("a joined lock is kept until the commit", [call(with_db("a"), probe("a")), probe("a")], "held, free"),
    Row(
        "a joined lock is kept until the rollback",
        [catch(call(with_db("a"), probe("a"), FAIL)), probe("a")],
        "held, failed, free",
    ),
    Row(
        "a joined lock is kept after its work has failed",
        [call(catch(with_db("a", FAIL)), probe("a"))],
        "failed, held",
        {"spring-jdbc": "failed, held, rolled back"},
    ),
    Row("a write lock is kept", [call(lock("a", kind="write"), probe("a")), probe("a")], "held, free"),
    Row(
        "several names are kept",
        [call(lock("a b"), probe("a"), probe("b")), probe("a"), probe("b")],
        "held, held, free, free",
    ),
    Row("a reentrant lock is kept", [call(lock("a", reentrant=True), probe("a")), probe("a")], "held, free"),
    Row("a read lock ends with its block", [call(lock("a", probe("a"), kind="read"), probe("a"))], "held, free"),
    Row("a semaphore ends with its block", [call(lock("a", kind="semaphore"), probe("a"))], "free"),
    Row("a lease from acquire is kept", [call(acquire("a"), probe("a")), probe("a")], "held, free"),
    Row("an unrelated lock ends with its block", [call(lock("a", form="unrelated"), probe("a"))], "free"),
    Row("a lock around the call ends with its block", [lock("a", call(), probe("a")), probe("a")], "held, free"),
    # The same name after a kept lock.
    Row("a plain lock after a kept lock", [call(lock("a"), ask("a"), probe("a"))], "got, held"),
    Row("a joined lock after a kept lock", [call(lock("a"), ask("a", form="db"), probe("a"))], "got, held"),
    Row("a try after a kept lock", [call(lock("a"), ask("a", wait=0), probe("a"))], "got, held"),
    Row("a read lock after a kept lock", [call(lock("a"), ask("a", kind="read"), probe("a"))], "got, held"),
    Row(
        "a semaphore after a kept lock",
        [call(lock("a"), ask("a", kind="semaphore"), probe("a"))],
        "timed out, held",
        {"rust": "got, held"},
    ),
    Row("several names after a kept lock", [call(lock("a"), ask("a b"), probe("a"), probe("b"))], "got, held, held"),
    Row(
        "several joined names after a kept lock",
        [call(lock("a"), ask("a b", form="db"), probe("a"), probe("b"))],
        "got, held, held",
    ),
    Row("a reentrant lock after a kept lock", [call(lock("a"), ask("a", reentrant=True), probe("a"))], "got, held"),
    Row("acquire after a kept lock", [call(lock("a"), ask("a", form="acquire"), probe("a"))], "got, held"),
    Row(
        "a try of acquire after a kept lock",
        [call(lock("a"), ask("a", form="acquire", wait=0), probe("a"))],
        "got, held",
    ),
    Row(
        "acquire without a wait after a kept lock",
        [call(lock("a"), ask_without_wait("a", form="acquire"), probe("a"))],
        "got, held",
    ),
    Row(
        "acquire of a read lock after a kept lock",
        [call(lock("a"), ask("a", form="acquire", kind="read"), probe("a"))],
        "got, held",
    ),
    Row("a plain lock after a kept joined lock", [call(with_db("a"), ask("a"), probe("a"))], "got, held"),
    Row("a joined lock after a kept joined lock", [call(with_db("a"), ask("a", form="db"), probe("a"))], "got, held"),
    Row("one name after several kept names", [call(lock("a b"), ask("b"), probe("a"), probe("b"))], "got, held, held"),
    Row("a plain lock after a read lock", [call(lock("a", kind="read"), ask("a"), probe("a"))], "got, held"),
    Row(
        "a read lock inside a read lock, after a kept lock",
        [call(lock("a"), lock("a", ask("a", kind="read"), kind="read"))],
        "got",
    ),
    Row(
        "a plain lock inside a read lock, after a kept lock",
        [call(lock("a"), lock("a", ask("a"), kind="read"))],
        "timed out",
        {"rust": "busy"},
    ),
    Row(
        "a plain lock inside a plain lock, after a kept lock",
        [call(lock("a"), lock("a", ask("a")))],
        "timed out",
        {"rust": "busy"},
    ),
    Row("a try of a kept name and a busy one", [call(lock("a"), ask(f"a {BUSY}", wait=0), ask("a"))], "busy, got"),
    # The same name inside an open block.
    Row("a plain lock inside a plain lock", [call(lock("a", ask("a")))], "timed out", {"rust": "busy"}),
    Row(
        "a joined lock inside a plain lock",
        [call(lock("a", ask("a", form="db")))],
        "timed out",
        {"spring-jdbc": "got", "rust": "busy"},
    ),
    Row("a try inside a plain lock", [call(lock("a", ask("a", wait=0)))], "busy"),
    Row("a read lock inside a plain lock", [call(lock("a", ask("a", kind="read")))], "timed out", {"rust": "busy"}),
    Row(
        "a semaphore inside a plain lock", [call(lock("a", ask("a", kind="semaphore")))], "timed out", {"rust": "busy"}
    ),
    Row("several names inside a plain lock", [call(lock("a", ask("a b")))], "timed out", {"rust": "busy"}),
    Row(
        "a reentrant lock inside a plain lock",
        [call(lock("a", ask("a", reentrant=True)))],
        "timed out",
        {"spring-jdbc": "got", "rust": "got"},
    ),
    Row("acquire inside a plain lock", [call(lock("a", ask("a", form="acquire")))], "timed out", {"rust": "busy"}),
    Row(
        "a plain lock inside a joined lock",
        [call(with_db("a", ask("a")))],
        "timed out",
        {"jdbc": "got", "rust": "busy"},
    ),
    Row("a joined lock inside a joined lock", [call(with_db("a", ask("a", form="db")))], "got"),
    Row(
        "a read lock inside a joined lock",
        [call(with_db("a", ask("a", kind="read")))],
        "timed out",
        {"jdbc": "got", "rust": "busy"},
    ),
    Row(
        "several joined names inside a joined lock",
        [call(with_db("a", ask("a b", form="db")))],
        "got",
        {"spring-jdbc": "illegal"},
    ),
    Row(
        "a reentrant lock inside a joined lock",
        [call(with_db("a", ask("a", reentrant=True)))],
        "timed out",
        {"java": "got", "rust": "got"},
    ),
    Row(
        "acquire inside a joined lock",
        [call(with_db("a", ask("a", form="acquire")))],
        "timed out",
        {"jdbc": "got", "rust": "busy"},
    ),
    Row("a plain lock inside a read lock", [call(lock("a", ask("a"), kind="read"))], "timed out", {"rust": "busy"}),
    Row("a plain lock inside acquire", [call(acquire("a", ask("a")))], "timed out"),
    Row(
        "a reentrant lock inside a reentrant lock",
        [call(lock("a", ask("a", reentrant=True), reentrant=True), probe("a"))],
        "got, held",
    ),
    Row(
        "a reentrant joined lock inside a reentrant lock",
        [call(lock("a", ask("a", form="db", reentrant=True), reentrant=True), probe("a"))],
        "got, held",
    ),
    Row(
        "a reentrant read lock inside a reentrant lock",
        [call(lock("a", ask("a", kind="read", reentrant=True), kind="write", reentrant=True))],
        "got",
    ),
    Row(
        "a plain lock inside a reentrant lock",
        [call(lock("a", ask("a"), reentrant=True))],
        "timed out",
        {"rust": "busy"},
    ),
    # The name of a lock around the work.
    Row(
        "a plain lock inside the outermost lock",
        [with_db("a", ask("a"), probe("a")), probe("a")],
        "timed out, held, free",
        {"rust": "busy, held, free"},
    ),
    Row(
        "a joined lock inside the outermost lock",
        [with_db("a", ask("a", form="db"), probe("a")), probe("a")],
        "got, held, free",
    ),
    Row(
        "a read lock inside the outermost lock",
        [with_db("a", ask("a", kind="read"), probe("a")), probe("a")],
        "timed out, held, free",
        {"rust": "busy, held, free"},
    ),
    Row(
        "several joined names inside the outermost lock",
        [with_db("a", ask("a b", form="db"), probe("a")), probe("a")],
        "got, held, free",
        {"spring-jdbc": "illegal, held, free"},
    ),
    Row(
        "a reentrant lock inside the outermost lock",
        [with_db("a", ask("a", reentrant=True), probe("a")), probe("a")],
        "timed out, held, free",
        {"spring-jdbc": "got, held, free", "rust": "busy, held, free"},
    ),
    Row(
        "acquire inside the outermost lock",
        [with_db("a", ask("a", form="acquire"), probe("a")), probe("a")],
        "timed out, held, free",
        {"rust": "busy, held, free"},
    ),
    Row(
        "a joined lock twice inside the outermost lock",
        [with_db("a", ask("a", ask("a", form="db"), form="db"))],
        "got, got",
    ),
    Row(
        "a reentrant lock inside a reentrant outermost lock",
        [with_db("a", ask("a", reentrant=True), probe("a"), reentrant=True), probe("a")],
        "got, held, free",
    ),
    Row(
        "a reentrant joined lock inside a reentrant outermost lock",
        [with_db("a", ask("a", form="db", reentrant=True), probe("a"), reentrant=True), probe("a")],
        "got, held, free",
    ),
    Row("a plain lock inside a lock around the call", [lock("a", call(ask("a")))], "timed out", {"rust": "busy"}),
    Row(
        "a reentrant lock inside a reentrant lock around the call",
        [lock("a", call(ask("a", reentrant=True)), probe("a"), reentrant=True), probe("a")],
        "got, held, free",
    ),
    # The same name in another branch of the work.
    Row("a plain lock beside a plain lock", [call(beside(lock("a"), ask("a")))], "first, timed out, done"),
    Row("a joined lock beside a plain lock", [call(beside(lock("a"), ask("a", form="db")))], "first, timed out, done"),
    Row("a try beside a plain lock", [call(beside(lock("a"), ask("a", wait=0)))], "first, busy, done"),
    Row("a read lock beside a plain lock", [call(beside(lock("a"), ask("a", kind="read")))], "first, timed out, done"),
    Row("several names beside a plain lock", [call(beside(lock("a"), ask("a b")))], "first, timed out, done"),
    Row(
        "a reentrant lock beside a plain lock",
        [call(beside(lock("a"), ask("a", reentrant=True)))],
        "first, timed out, done",
    ),
    Row("acquire beside a plain lock", [call(beside(lock("a"), ask("a", form="acquire")))], "first, timed out, done"),
    Row(
        "a plain lock takes its turn",
        [call(behind(lock("a"), ask("a", wait=TURN)), probe("a"))],
        "first, leaves, got, held",
        {"python": "first, leaves, timed out, held"},
    ),
    Row(
        "a read lock takes its turn",
        [call(behind(lock("a"), ask("a", kind="read", wait=TURN)), probe("a"))],
        "first, leaves, got, held",
        {"python": "first, leaves, timed out, held"},
    ),
    Row(
        "a joined lock takes its turn",
        [call(behind(with_db("a"), ask("a", form="db", wait=LONG)), probe("a"))],
        "first, leaves, got, held",
    ),
    Row(
        "another branch takes a kept lock",
        [call(lock("a"), together([ask("a")]), probe("a"))],
        "got, held",
        {"python": "timed out, held"},
    ),
    Row(
        "a plain lock takes its turn at a kept lock",
        [call(lock("a"), behind(lock("a"), ask("a", wait=LONG)), probe("a"))],
        "first, leaves, got, held",
        lacking=("python",),
    ),
    Row(
        "readers share a kept lock",
        [call(lock("a"), beside(lock("a", kind="read"), ask("a", kind="read")))],
        "first, got, done",
        lacking=("python",),
    ),
    Row(
        "the branches of a scope share a lock",
        [call(beside(lock("a", reentrant=True), ask("a", reentrant=True)), probe("a"))],
        "first, got, done, held",
    ),
    # The default wait for a busy lock. `got` means that it has outlasted two TTLs.
    Row("the first plain lock has a limit", [call(ask_without_wait(BUSY))], "timed out"),
    Row("the first joined lock has a limit", [call(ask_without_wait(BUSY, form="db"))], "timed out"),
    Row("a lock inside the outermost lock has a limit", [with_db("a", ask_without_wait(BUSY))], "timed out"),
    Row("a read lock has a limit", [call(ask_without_wait(BUSY, kind="read"))], "timed out"),
    Row("a semaphore has a limit", [call(ask_without_wait(BUSY, kind="semaphore"))], "timed out"),
    Row("acquire has a limit", [call(ask_without_wait(BUSY, form="acquire"))], "timed out"),
    Row("a reentrant lock has a limit", [call(ask_without_wait(BUSY, reentrant=True))], "timed out"),
    Row("several names have a limit", [call(ask_without_wait(f"a {BUSY}"))], "timed out"),
    Row("an unrelated lock has no limit", [call(lock("a"), ask_without_wait(BUSY, form="unrelated"))], "got"),
    Row("a lock after the transaction has no limit", [call(lock("a")), ask_without_wait(BUSY)], "got"),
    Row("a given wait outlasts the limit", [call(lock("a"), ask(BUSY, ttl=SHORT, wait=LONG))], "got"),
    Row("a plain lock has a limit after a kept lock", [call(lock("a"), ask_without_wait(BUSY))], "timed out"),
    Row("a plain lock has a limit inside a plain lock", [call(lock("a", ask_without_wait(BUSY)))], "timed out"),
    Row("a plain lock has a limit after a joined lock", [call(with_db("a"), ask_without_wait(BUSY))], "timed out"),
    Row("a plain lock has a limit inside a joined lock", [call(with_db("a", ask_without_wait(BUSY)))], "timed out"),
    Row(
        "a plain lock has a limit in an inner transaction",
        [call(lock("a"), elsewhere(with_db("b", ask_without_wait(BUSY), wait=LONG)))],
        "timed out",
    ),
    Row(
        "a lock on another connection has a limit after a kept lock",
        [call(lock("a"), elsewhere(ask_without_wait(BUSY, form="db")))],
        "timed out",
    ),
    # An inner transaction on another connection.
    Row(
        "a lock on another connection ends with its own transaction",
        [call(elsewhere(with_db("a", wait=LONG)), probe("a"))],
        "free",
    ),
    Row(
        "a plain lock is kept by the innermost transaction",
        [call(elsewhere(with_db("b", lock("a"), probe("a"), wait=LONG)), probe("a"))],
        "held, free",
    ),
    Row(
        "a plain lock in an inner transaction after a kept lock",
        [call(lock("a"), elsewhere(with_db("b", ask("a"), wait=LONG)), probe("a"))],
        "got, held",
        {"node": "timed out, held"},
    ),
    Row(
        "a joined lock in an inner transaction after a kept lock",
        [call(lock("a"), elsewhere(with_db("b", ask("a", form="db"), wait=LONG)), probe("a"))],
        "got, held",
        {"node": "timed out, held"},
    ),
    Row(
        "a lock on another connection after a kept lock",
        [call(lock("a"), elsewhere(ask("a", form="db")), probe("a"))],
        "got, held",
        {"node": "timed out, held"},
    ),
    Row(
        "a lock on another connection after a kept joined lock",
        [call(with_db("a"), elsewhere(ask("a", form="db")), probe("a"))],
        "refused, held",
        {"node": "timed out, held", "rust": "busy, held"},
    ),
    Row(
        "a lock on another connection inside the outermost lock",
        [with_db("a", elsewhere(ask("a", form="db")), probe("a"))],
        "refused, held",
        {"node": "timed out, held", "rust": "busy, held"},
    ),
    Row(
        "a reentrant lock on another connection inside the outermost lock",
        [with_db("a", elsewhere(ask("a", form="db", reentrant=True)), reentrant=True)],
        "refused",
        {"rust": "busy"},
    ),
    # Calls and jobs without `db`. A refusal fails only them, and not the transaction.
    Row("a plain call is refused", [call(catch(plain("call", mark("ran"))), mark("goes on"))], "needs db, goes on"),
    Row("a plain job is refused", [call(catch(plain("job", mark("ran"))), mark("goes on"))], "needs db, goes on"),
    Row(
        "an unrelated call stays done after the rollback",
        [catch(call(plain("call", mark("ran"), unrelated=True), FAIL)), plain("call", mark("again"))],
        "ran, failed",
    ),
    # A context never shares a lock or joins a transaction.
    Row(
        "a lock with the work's pool is refused",
        [call(ask("a", form="pool"), probe("a"), mark("goes on"))],
        "needs tx, free, goes on",
    ),
    Row(
        "a stranger in a limiter has its own scope",
        [with_stranger(ask("a", reentrant=True, wait=0), in_scope(lock("a", USE_LIMITER, reentrant=True)))],
        "busy",
    ),
    # The caller's own transaction.
    Row(
        "a joined lock is kept until the caller commits",
        [transaction(with_db("a"), probe("a")), probe("a")],
        "held, free",
    ),
    Row(
        "a joined lock is kept until the caller rolls back",
        [catch(transaction(with_db("a"), probe("a"), FAIL)), probe("a")],
        "held, failed, free",
    ),
    Row(
        "a plain lock in a call is kept until the caller commits",
        [transaction(call(lock("a")), probe("a")), probe("a")],
        "held, free",
    ),
    Row(
        "a plain lock in the caller's transaction",
        [transaction(lock("a"), probe("a")), probe("a")],
        "held, free",
    ),
    Row(
        "an unrelated lock in the caller's transaction",
        [transaction(lock("a", form="unrelated"), probe("a"))],
        "free",
    ),
    Row(
        "a plain lock after a call in the caller's transaction",
        [transaction(call(), lock("a", wait=LONG), probe("a")), probe("a")],
        "held, free",
    ),
    Row(
        "a joined lock again in the caller's transaction",
        [transaction(with_db("a"), ask("a", form="db"), probe("a")), probe("a")],
        "got, held, free",
    ),
    Row(
        "a plain lock after a joined lock in the caller's transaction",
        [transaction(with_db("a"), ask("a"), probe("a")), probe("a")],
        "got, held, free",
    ),
    Row(
        "acquire after a joined lock in the caller's transaction",
        [transaction(with_db("a"), ask("a", form="acquire"), probe("a"))],
        "got, held",
    ),
    Row(
        "a second call takes the kept lock of the first",
        [transaction(call(lock("a")), call(ask("a"), name="second"), probe("a")), probe("a")],
        "got, held, free",
    ),
    Row(
        "a joined lock has a limit in the caller's transaction",
        [transaction(ask_without_wait(BUSY, form="db"))],
        "timed out",
    ),
    Row(
        "a plain lock has a limit after a joined lock in the caller's transaction",
        [transaction(with_db("a"), ask_without_wait(BUSY))],
        "timed out",
    ),
    Row(
        "a plain lock has a limit in the caller's transaction",
        [transaction(ask_without_wait(BUSY))],
        "timed out",
    ),
    Row(
        "a callback after the commit takes the same lock",
        [transaction(with_db("a"), after_commit(ask("a"))), probe("a")],
        "got, free",
    ),
]
