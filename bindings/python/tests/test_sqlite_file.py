"""The program itself opens the embedded store's files, with `open` or with Python's own copy of SQLite."""

import contextlib
import os
import sqlite3
import subprocess
import tempfile

import pytest
from conftest import TIMEOUT, output

import leasehold

TOUCHES = {
    "read": "db = sqlite3.connect(PATH); db.execute('SELECT * FROM state').fetchall(); db.close()",
    "write": "db = sqlite3.connect(PATH); db.execute('CREATE TABLE own (x)'); db.close()",
    "checkpoint": "db = sqlite3.connect(PATH); db.execute('PRAGMA wal_checkpoint(TRUNCATE)'); db.close()",
    "backup": "db = sqlite3.connect(PATH); db.backup(sqlite3.connect(':memory:')); db.close()",
    "copy": "[shutil.copy(PATH + end, PATH + '.copy' + end) for end in ['', '-wal', '-shm']]",
}
PRELUDE = "import shutil, sqlite3, threading; PATH = URL.removeprefix('sqlite:')"


@pytest.fixture
def path(url):
    return url.removeprefix("sqlite:")


def cli_token(url, name):
    """Returns the token that the CLI gets for a lock, or None if the lock is held."""
    command = [os.environ["LEASEHOLD_TEST_EXECUTABLE"], "--store", url, "run", "--busy=fail", name]
    done = subprocess.run([*command, "--", "printenv", "LEASE_TOKEN"], capture_output=True, text=True, timeout=TIMEOUT)
    assert done.returncode in (0, 75), done.stderr
    return int(done.stdout) if done.returncode == 0 else None


def query(path, sql):
    with contextlib.closing(sqlite3.connect(path, timeout=TIMEOUT)) as db:
        return db.execute(sql).fetchall()


def can_write(path):
    with contextlib.closing(sqlite3.connect(path, timeout=0)) as db:
        try:
            db.execute("BEGIN IMMEDIATE")
        except sqlite3.OperationalError:
            return False
        return True


@pytest.mark.parametrize("touch", TOUCHES)
def test_the_log_stays_in_place(python, url, path, touch):
    holder = python(f"""
        {PRELUDE}
        client = leasehold.connect(URL)
        lease = client.lock("job", ttl="5m").acquire()
        os.link(PATH + "-wal", PATH + ".log")
        {TOUCHES[touch]}
        print(lease.token)
        input()
        lease.release()
        print(client.lock("job").acquire().token)
    """)
    first = int(holder.stdout.readline())
    # A connection that believes it is the last one deletes the log when it closes.
    assert query(path, "PRAGMA integrity_check") == [("ok",)]
    assert os.path.samefile(path + "-wal", path + ".log")
    assert cli_token(url, "job") is None
    second = cli_token(url, "other")
    holder.stdin.write("\n")
    assert first < second < int(*output(holder))


def test_busy_clients_exclude_each_other(python, path, tmp_path):
    script = f"""
        {PRELUDE}
        client, stop = leasehold.connect(URL), threading.Event()
        def touch():
            while not stop.wait(0.002):
                {TOUCHES["read"]}
                {TOUCHES["copy"]}
        thread = threading.Thread(target=touch)
        thread.start()
        try:
            for _ in range(30):
                client.lock(f"own-{{os.getpid()}}").acquire().release()
                with client.lock("job", wait={TIMEOUT}) as lease, open(PATH + ".turns", "a", 1) as turns:
                    print(lease.token, file=turns)
                    print(lease.token, file=turns)
        finally:
            stop.set()
    """
    for process in [python(script) for _ in range(3)]:
        output(process)
    tokens = [int(line) for line in (tmp_path / "locks.db.turns").read_text().split()]
    assert tokens == sorted(tokens)
    assert len(set(tokens)) == 90
    assert query(path, "PRAGMA integrity_check") == [("ok",)]


def test_a_transaction_of_the_program_blocks_the_store(python):
    program = python(f"""
        {PRELUDE}
        client, db = leasehold.connect(URL), sqlite3.connect(PATH)
        client.lock("first").acquire().release()
        db.execute("BEGIN IMMEDIATE")
        db.execute("CREATE TABLE own (x)")
        thread = threading.Thread(target=lambda: print(client.lock("job").acquire().state))
        thread.start()
        thread.join(0.3)
        print("committing")
        db.commit()
        thread.join()
        print(*db.execute("PRAGMA integrity_check").fetchone(), db.execute("SELECT * FROM own").fetchall())
    """)
    assert output(program) == ["committing", "held", "ok", "[]"]


@pytest.mark.parametrize(
    "action", ["client.close()", "leasehold.connect(URL).list()", "os.wait() if os.fork() else os._exit(0)"]
)
def test_the_store_leaves_the_locks_of_the_program_alone(python, path, action):
    program = python(f"""
        {PRELUDE}
        client, db = leasehold.connect(URL), sqlite3.connect(PATH)
        client.list()
        db.execute("BEGIN IMMEDIATE")
        {action}
        print("writing")
        input()
    """)
    assert program.stdout.readline() == "writing\n"
    assert not can_write(path)


def test_a_child_keeps_no_file_lock_of_a_killed_parent(python, path):
    parent = python(f"""
        {PRELUDE}
        client, db = leasehold.connect(URL), sqlite3.connect(PATH)
        client.list()
        db.execute("SELECT * FROM state").fetchall()
        if os.fork():
            client.list()
            print("forked")
        sys.stdin.read()
        os._exit(0)
    """)
    assert parent.stdout.readline() == "forked\n"
    parent.kill()
    parent.wait()
    # Only the sole user of a file can leave WAL mode.
    assert query(path, "PRAGMA journal_mode = DELETE") == [("delete",)]


def test_reconnecting_does_not_pile_up_descriptors(client, url):
    def descriptors_after(connections):
        for _ in range(connections):
            with leasehold.connect(url) as another:
                another.list()
        return len(os.listdir("/proc/self/fd"))

    client.list()
    assert descriptors_after(1) + 20 > descriptors_after(40)


def test_a_fork_after_setuid_keeps_the_parents_lease(python):
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)
        script = """
            client = leasehold.connect(URL)
            lease = client.lock("x").acquire()
            # Either way, the process may no longer open the file.
            os.setuid(65534) if os.geteuid() == 0 else os.chmod(URL.removeprefix("sqlite:"), 0)
            os.wait() if os.fork() else os._exit(0)
            assert client.inspect("x").holders[0].token == lease.check()
            lease.release()
            client.lock("x").acquire().release()
            print("kept")
        """
        assert output(python(script, f"sqlite:{directory}/locks.db")) == ["kept"]
