"""Runs the curl samples of the HTTP guide and reference, and the Node and Go clients of examples/http."""

import contextlib
import json
import os
import re
import signal
import socket
import subprocess

import pytest
from guide import DEFAULT_URL, DIRECTORY, EXAMPLES, adapt, block, blocks
from proxies import reserved_port
from support import TIMEOUT, until

REFERENCE = "../reference/http.md"
LOCK = "/v1/locks/reports%2Fdaily"
SECRET = "the-secret-of-this-test"
AUTH = {"Authorization": f"Bearer {SECRET}"}


@contextlib.contextmanager
def running(*command, **variables):
    environment = {**os.environ, "no_proxy": "*", **variables}
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, env=environment, text=True, start_new_session=True, **pipes) as process:
        try:
            yield process
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


def shell(server, containing, page="http.md"):
    script = adapt(block("sh", containing, page), {DEFAULT_URL: server.url})
    return running("bash", "-e", "-o", "pipefail", "-c", script)


def output(started):
    with started as process:
        stdout, stderr = process.communicate(timeout=TIMEOUT)
    assert process.returncode == 0, stderr
    return stdout


def state(server, path, headers=None):
    return server.request("GET", path, headers=headers).json["state"]


def test_curl_samples(serve):
    server = serve()
    assert len(blocks("sh") + blocks("sh", REFERENCE)) == 4, "run the new sample here"

    first = output(shell(server, "locks/demo"))
    assert first.startswith("held\n") and '"left_ms"' in first
    assert state(server, "/v1/locks/demo") == "free"

    assert output(shell(server, "once_key")) == "done\n"

    token, repeated = output(shell(server, "Idempotency-Key", REFERENCE)).split()
    assert int(token) == int(repeated)

    with shell(server, "/hold", REFERENCE):
        until(lambda: state(server, "/v1/locks/migration") == "held")
    until(lambda: state(server, "/v1/locks/migration") == "free")


def test_a_grant_has_the_fields_that_the_guide_shows(serve):
    grant = serve().request("POST", "/v1/locks/demo", {"ttl": "5m"}).json
    for field, shown in json.loads(block("json")).items():
        assert type(grant[field]) is type(shown), field


def test_the_page_names_every_route_and_option(serve):
    api = serve().request("GET", "/openapi.json").json
    page = (DIRECTORY / REFERENCE).read_text()
    sections = {section.partition("\n")[0]: section for section in page.split("\n## ")}

    routes = {f"{method.upper()} {path}" for path, methods in api["paths"].items() for method in methods}
    outside_the_document = {"GET /", "GET /assets/{file}", "GET /openapi.json"}
    assert set(re.findall(r"`([A-Z]+ /[^`?]*)", sections["Routes"])) == routes | outside_the_document

    first_column = " ".join(re.findall(r"^\| (.*?) \|", sections["Options"], re.MULTILINE))
    assert set(re.findall(r"`(\w+)`", first_column)) == set(
        api["components"]["schemas"]["AcquireOptions"]["properties"]
    )


# Edits of the samples. `eager` renews a lease of 10 hours every 100 ms.
NODE = {
    "ttl": lambda seconds: {'"2m"': f'"{seconds}s"'},
    "work": lambda seconds: {"sleep(100,": f"sleep({seconds}000,"},
    "eager": {") / 3,": ") / 324000,"},
}
GO = {
    "ttl": lambda seconds: {"2*time.Minute": f"{seconds}*time.Second"},
    "work": lambda seconds: {"100 * time.Millisecond": f"{seconds} * time.Second"},
    "eager": {") / 3)": ") / 324000)"},
}
LONG = 36000


@pytest.fixture(params=["node", pytest.param("go", marks=pytest.mark.full)])
def client(request, tmp_path):
    """`client(server)` starts the example. `ttl` and `work` change its times, in seconds."""

    def start(server, ttl=None, work=None, eager=False, **variables):
        edits = NODE if request.param == "node" else GO
        files = [tmp_path / f"{name}.{'mjs' if edits is NODE else 'go'}" for name in ["lock", "main"]]
        library, main = ((EXAMPLES / request.param / file.name).read_text() for file in files)
        library = adapt(library, {DEFAULT_URL: server.url, **(edits["eager"] if eager else {})})
        main = adapt(main, {**(edits["ttl"](ttl) if ttl else {}), **(edits["work"](work) if work else {})})
        files[0].write_text(library)
        files[1].write_text(main)
        if edits is NODE:
            return running("node", files[1], **variables)
        # The first build compiles the standard library.
        subprocess.run(["go", "build", "-o", "main", *files], cwd=tmp_path, check=True, timeout=10 * TIMEOUT)
        return running(tmp_path / "main", **variables)

    return start


def renewals(server):
    pattern = r'^leasehold_renew_total\{.*outcome="kept".*\} (\S+)$'
    return sum(map(float, re.findall(pattern, server.request("GET", "/metrics").text, re.MULTILINE)))


def assert_lost(process):
    _, stderr = process.communicate(timeout=TIMEOUT)
    assert process.returncode == 1 and "lost the lock" in stderr, stderr


@pytest.fixture
def guarded_server(serve, tmp_path):
    tokens = tmp_path / "tokens.toml"
    tokens.write_text(adapt(block("toml"), {"REPLACE ME": SECRET, "deploy:*": "reports/*"}))
    tokens.chmod(0o600)
    return serve("--auth-file", tokens)


def test_client_works_and_releases(guarded_server, client):
    assert re.fullmatch(r"working with token \d+\n", output(client(guarded_server, LOCK_SECRET=SECRET)))
    until(lambda: state(guarded_server, LOCK, AUTH) == "free")


def test_client_does_not_work_without_the_lock(guarded_server, client):
    with client(guarded_server) as process:
        stdout, stderr = process.communicate(timeout=TIMEOUT)
    assert (process.returncode, stdout) == (1, "") and "not acquired" in stderr, stderr


def test_client_renews_and_stops_when_the_lease_is_broken(serve, client):
    server = serve("--allow", "break")
    with client(server, ttl=LONG, work=LONG, eager=True) as process:
        until(lambda: renewals(server) >= 2)
        token = int(process.stdout.readline().split()[-1])
        assert process.poll() is None
        assert server.request("POST", f"{LOCK}/break", {"token": token, "note": "test", "by": "ann"}).status == 200
        assert_lost(process)


def test_client_stops_at_its_deadline_without_the_server(serve, client):
    server = serve()
    with client(server, ttl=5, work=LONG) as process:
        process.stdout.readline()
        server.stop(signal.SIGKILL)
        assert_lost(process)


@pytest.mark.full
def test_client_keeps_its_lease_through_a_restart_of_the_server(serve, client):
    with reserved_port() as port:
        server = serve("--listen", f"127.0.0.1:{port}")
        with client(server, ttl=LONG, work=LONG, eager=True) as process:
            until(lambda: renewals(server) >= 1)
            server.stop(signal.SIGKILL)
            # Take one renewal, and drop it.
            with socket.create_server(("127.0.0.1", port)) as listener:
                listener.settimeout(TIMEOUT)
                listener.accept()[0].close()
            server = serve("--listen", f"127.0.0.1:{port}")
            until(lambda: renewals(server) >= 2)
            assert process.poll() is None


@pytest.mark.full
def test_client_works_for_longer_than_its_ttl(serve, client):
    assert output(client(serve(), ttl=20, work=21)).startswith("working")
