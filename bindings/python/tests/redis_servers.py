"""Starts Redis servers on loopback, and has the fixtures for one that a module's tests share."""

import atexit
import contextlib
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest
import redis
from conftest import TIMEOUT, output, until

HOST = "127.0.0.1"
RESERVATIONS = contextlib.ExitStack()
atexit.register(RESERVATIONS.close)


def free_port():
    """Returns a port that the kernel gives to nobody else. A server with SO_REUSEADDR can still listen on it."""
    placeholder = RESERVATIONS.enter_context(socket.socket())
    placeholder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    placeholder.bind((HOST, 0))
    return placeholder.getsockname()[1]


class Server(contextlib.AbstractContextManager):
    """A server with these lines of configuration. `admin` reaches it through its Unix socket."""

    def __init__(self, *lines, tls=None, sentinel=False, password=None):
        self._directory = tempfile.TemporaryDirectory()
        directory = Path(self._directory.name)
        self.port, self.socket = free_port(), str(directory / "a b?.sock")
        lines = [f"bind {HOST}", f'unixsocket "{self.socket}"', f"dir {directory}", *lines]
        lines += [] if sentinel else ['save ""']
        lines += [f"requirepass {password}"] if password else []
        if tls:
            lines += ["port 0", f"tls-port {self.port}", f"tls-ca-cert-file {tls}/ca.pem", "tls-replication yes"]
            lines += [f"tls-cert-file {tls}/cert.pem", f"tls-key-file {tls}/key.pem", "tls-cluster yes"]
        else:
            lines += [f"port {self.port}"]
        (directory / "redis.conf").write_text("\n".join(lines))
        command = ["redis-server", directory / "redis.conf", *(["--sentinel"] if sentinel else [])]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        self.admin = redis.Redis(unix_socket_path=self.socket, password=password, socket_timeout=TIMEOUT)
        until(self._is_listening)

    def _is_listening(self):
        assert self.process.poll() is None, "redis-server did not start"
        with socket.socket(socket.AF_UNIX) as probe:
            return probe.connect_ex(self.socket) == 0

    def client(self, **settings):
        return redis.Redis(**{"host": HOST, "port": self.port, "socket_timeout": TIMEOUT, **settings})

    def __exit__(self, *_):
        self.admin.close()
        self.process.kill()
        self.process.wait()
        self._directory.cleanup()


@pytest.fixture(scope="module")
def server():
    with Server() as server:
        yield server


@pytest.fixture
def r(server):
    server.admin.flushall()
    with server.client() as client:
        yield client


@pytest.fixture
def script(server, python):
    """Runs lines that have `r`, its `ADDRESS` and both lock classes, and returns the words that they print."""
    prelude = ["import redis", "from leasehold.redis import CompatLock, Lock", f"ADDRESS = {HOST!r}, {server.port}"]
    return lambda *lines: output(python("\n".join([*prelude, "r = redis.Redis(*ADDRESS)", *lines])))


def make_certificates(directory):
    """Writes `ca.pem`, `other-ca.pem`, and `cert.pem` with `key.pem`, which is valid only for 127.0.0.1."""

    def make(name, key, *more):
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
        files = ["-subj", f"/CN={name}", "-out", f"{name}.pem", "-keyout", key]
        subprocess.run([*command.split(), *files, *more], cwd=directory, check=True, capture_output=True)

    for name in ["ca", "other-ca"]:
        make(name, f"{name}.key", "-addext", "keyUsage=keyCertSign")
    extensions = ["-addext", f"subjectAltName=IP:{HOST}", "-addext", "basicConstraints=CA:FALSE"]
    make("cert", "key.pem", "-CA", "ca.pem", "-CAkey", "ca.key", *extensions)
    (directory / "both.pem").write_text((directory / "cert.pem").read_text() + (directory / "key.pem").read_text())
