"""The GIL, signals, forks and greenlets."""

import ctypes
import signal

import pytest
from conftest import SHORT, TIMEOUT, output, until

FORKS = {"python": "os.fork", "c": "__import__('ctypes').PyDLL(None).fork"}


@pytest.mark.full
def test_renewal_continues_while_a_thread_holds_the_gil(client, other):
    with client.lock("x", ttl="2s") as lease:
        assert ctypes.PyDLL(None).sleep(6) == 0
        assert other.inspect("x").holders[0].token == lease.check()


def test_ctrl_c_interrupts_a_wait(client, python):
    with client.lock("x"):
        waiter = python("""
            import signal
            signal.signal(signal.SIGINT, signal.default_int_handler)
            client = leasehold.connect(URL)
            try:
                client.lock("x").acquire()
            except KeyboardInterrupt:
                print("interrupted")
            sys.stdin.read()
        """)
        until(lambda: client.inspect("x").waiters)
        waiter.send_signal(signal.SIGINT)
        assert waiter.stdout.readline() == "interrupted\n"
        until(lambda: not client.inspect("x").waiters)
    assert output(waiter) == []


@pytest.mark.parametrize("take", ["client.lock('x').acquire()", "client.election('x').campaign()"])
def test_a_signal_just_before_the_grant_gives_no_warning(python, take):
    """Celery's soft time limit is such a signal."""
    script = f"""
        import logging, signal, threading
        logging.basicConfig(stream=sys.stdout)
        client, other = leasehold.connect(URL), leasehold.connect(URL)

        def interrupt(holder):
            while not other.inspect("x").waiters:
                time.sleep(0.001)
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
            holder.release()

        signal.signal(signal.SIGINT, signal.default_int_handler)
        for _ in range(5):
            thread = threading.Thread(target=interrupt, args=[other.lock("x").acquire()])
            thread.start()
            try:
                kept = {take}
            except KeyboardInterrupt:
                thread.join()
                print("interrupted")
            while client.list():
                time.sleep(0.001)
    """
    assert output(python(script)) == ["interrupted"] * 5


@pytest.mark.parametrize("fork", FORKS)
def test_a_child_uses_the_client_but_not_the_leases_of_its_parent(python, fork):
    parent = python(f"""
        client = leasehold.connect(URL)
        scope = client.scope()
        lease, dropped = scope.lock("parent").acquire(), client.lock("dropped").acquire()
        if {FORKS[fork]}() == 0:
            del dropped
            for use in [lease.check, lease.release, lambda: lease.ensure(1)]:
                try:
                    use()
                except leasehold.ForkedLease:
                    print("refused")
            print(lease.state, scope.lock("parent").try_acquire())
            with client.lock("child", ttl={SHORT}):
                time.sleep({SHORT + 1})
                print(client.inspect("child").holders[0].pid == os.getpid())
            sys.exit()
        print(os.wait()[1], *client.list(), lease.state)
    """)
    assert output(parent) == [*["refused"] * 3, "lost", "None", "True", "0", "dropped", "parent", "held"]


def test_children_of_a_busy_parent_exclude_each_other(python, tmp_path):
    """The forks hit the parent's SQLite transactions, and the children outlive the parent's connection."""
    counter = tmp_path / "counter"
    counter.write_text("0")
    parent = python(f"""
        import pathlib, threading
        client, counter, stop = leasehold.connect(URL), pathlib.Path({str(counter)!r}), threading.Event()
        def busy():
            while not stop.is_set():
                client.lock("busy").acquire().release()
        thread = threading.Thread(target=busy)
        thread.start()
        for _ in range(12):
            if os.fork() == 0:
                for _ in range(20):
                    with client.lock("counter"):
                        counter.write_text(str(int(counter.read_text()) + 1))
                os._exit(0)
        stop.set()
        thread.join()
        client.close()
        print(*(os.wait()[1] for _ in range(12)))
    """)
    assert output(parent) == ["0"] * 12
    assert counter.read_text() == "240"


@pytest.mark.parametrize("patch", ["", "from gevent import monkey; monkey.patch_all()"])
def test_a_greenlet_that_waits_lets_the_holder_run(python, patch):
    script = python(f"""
        {patch}
        import gevent
        lock = leasehold.connect(URL).lock("x")
        def work(name):
            with lock as lease:
                print(name, lease.lost.wait(0.05))
                gevent.sleep(0.05)
                print(name)
        gevent.joinall([gevent.spawn(work, name) for name in "ab"], raise_error=True)
    """)
    assert output(script) == ["a", "False", "a", "b", "False", "b"]


def test_a_killed_holder_frees_an_embedded_lock(client, python):
    holder = python("""
        lease = leasehold.connect(URL).lock("x", ttl="1h").acquire()
        print("held")
        sys.stdin.read()
    """)
    assert holder.stdout.readline() == "held\n"
    holder.kill()
    assert client.lock("x").acquire(TIMEOUT).token
