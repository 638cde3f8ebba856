"""Starts, calls and stops the instances of the applications."""

import atexit
import http.client
import os
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path
from urllib.parse import unquote, urlencode, urlsplit

from celery import Celery
from celery.exceptions import SoftTimeLimitExceeded

TIMEOUT = 180


def until(condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, "the condition never became true"
        time.sleep(0.1)


def reserve_port():
    """Keeps a port from other processes. It refuses connections until a server with SO_REUSEADDR listens on it."""
    placeholder = socket.socket()
    atexit.register(placeholder.close)
    placeholder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    placeholder.bind(("127.0.0.1", 0))
    return placeholder.getsockname()[1]


class Instance:
    """One instance, which keeps its address across restarts. `call` returns "done", "cancelled" or "refused"."""

    exit_codes = (0,)

    def __init__(self, name, directory, database, broker):
        self.name, self.directory, self.database, self.broker = name, directory, database, broker
        self.log = directory / f"{name}.log"
        self.starts, self.process = 0, None
        self.variables = {}
        self.port = reserve_port()

    @property
    def label(self):
        """Names the current process in the table of increments."""
        return f"{self.name}.{self.starts}"

    def start(self):
        self.starts += 1
        variables = {"DATABASE_URL": self.database, "BROKER_URL": self.broker, "INSTANCE": self.label}
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                self.command(),
                cwd=self.directory,
                env=os.environ | variables | self.variables,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        until(lambda: self.process.poll() is not None or self.is_ready())
        assert self.process.poll() is None, self.log.read_text()

    def is_ready(self):
        return self.call("ship", order=0, seconds=0, limit=60) == "done"

    def stop(self):
        self.process.terminate()
        assert self.process.wait(TIMEOUT) in self.exit_codes, self.log.read_text()[-5000:]

    def kill(self):
        if self.process and self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()

    def resources(self):
        """Returns the threads and descriptors of the process and its children."""
        pid = self.process.pid
        pids = [pid, *Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]
        return [sum(len(os.listdir(f"/proc/{pid}/{kind}")) for pid in pids) for kind in ("task", "fd")]


class WebInstance(Instance):
    # Both servers finish their requests, and then report the signal.
    exit_codes = (-signal.SIGTERM, 128 + signal.SIGTERM)

    def call(self, path, **arguments):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT)
        try:
            connection.request("POST", f"/{path}?{urlencode(arguments)}")
            return {200: "done", 503: "cancelled"}[connection.getresponse().status]
        except ConnectionError:
            return "refused"
        finally:
            connection.close()


class FastApi(WebInstance):
    def command(self):
        return [sys.executable, "-m", "uvicorn", "web:app", f"--port={self.port}", "--no-access-log"]


class Spring(WebInstance):
    jar = "spring/target/counter.jar"

    def command(self):
        url = urlsplit(self.database)
        properties = {
            "server.address": "127.0.0.1",
            "server.port": self.port,
            "spring.datasource.url": f"jdbc:postgresql://{url.hostname}:{url.port}{url.path}",
            "spring.datasource.username": url.username,
            "spring.datasource.password": unquote(url.password),
            "spring.datasource.hikari.maximum-pool-size": 2,
            "leasehold.store": "datasource",
        }
        options = [f"--{key}={value}" for key, value in properties.items()]
        return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-jar", self.jar, *options]


class CeleryWorker(Instance):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.sender = Celery(broker=self.broker, backend=self.broker, set_as_current=False)

    def command(self):
        options = [f"--queues={self.port}", f"--hostname={self.name}", "--concurrency=2"]
        return [sys.executable, "-m", "celery", "--app=tasks", "worker", "--without-mingle", *options]

    def call(self, task, limit, **arguments):
        sent = self.sender.send_task(task, kwargs=arguments, queue=str(self.port), soft_time_limit=limit)
        try:
            sent.get(TIMEOUT)
        except SoftTimeLimitExceeded:
            return "cancelled"
        return "done"
