"""Bearer tokens, TLS, the Unix socket, and the checks of Host and Origin."""

import contextlib
import http.client
import os
import signal
import ssl
import subprocess
import uuid

import pytest
from api import acquire, expect, next_event, path, post, problem, refused, release, renew, status
from support import TIMEOUT, until, until_sampled

RIGHTS = {
    "viewer": 'read = ["*"]',
    "ci": 'lock = ["deploy:*"]',
    "ci2": 'lock = ["deploy:*"]',
    "oncall": 'admin = ["deploy:*"]',
    "root": 'admin = ["*"]',
}


def secret(user):
    return f"secret-of-{user}-0123456789"


def bearer(user):
    return {"Authorization": f"Bearer {secret(user)}"}


def replace(file, text):
    draft = file.with_suffix(".new")
    draft.touch(0o600)
    draft.write_text(text)
    draft.replace(file)


def write_tokens(file, rights):
    tokens = [f'[[token]]\nname = "{user}"\nsecret = "{secret(user)}"\n{line}\n' for user, line in rights.items()]
    replace(file, "".join(tokens))


@pytest.fixture
def auth_file(tmp_path):
    write_tokens(tmp_path / "tokens.toml", RIGHTS)
    return tmp_path / "tokens.toml"


def test_each_call_needs_a_token_with_the_right(serve, auth_file):
    server = serve("--auth-file", auth_file, "--allow", "break,pause", "--lead", "deploy:leader")
    lease = acquire(server, "deploy:web", bearer("ci"))
    hidden = acquire(server, "payroll", bearer("root"))
    handle = {"Lease": lease["lease"]}
    reads = ["/v1/locks/deploy:web", "/v1/locks/deploy:web/history", "/v1/overview/locks/deploy:web"]
    lists = ["/v1/locks", "/v1/jobs", "/v1/events", "/v1/overview", "/v1/overview/locks", "/v1/overview/doctor"]
    locks = [("POST", path("deploy:web", suffix), None) for suffix in ["", "/hold"]]
    locks += [(method, path("deploy:web", "/lease"), None) for method in ["PUT", "DELETE"]]
    admin = [("POST", path("deploy:web", "/break"), {"token": lease["token"]})]
    admin += [("PUT", "/v1/pauses/deploy:*", {"for": "1h"}), ("DELETE", "/v1/pauses/deploy:*", None)]

    wrong = [f"Bearer {secret('ci')[:-1]}", f"Bearer {secret('ci')}0", f"Basic {secret('ci')}", "Bearer"]
    gets = [("GET", target, None) for target in [*reads, *lists, "/metrics", "/v1/leader/deploy:leader"]]
    for method, target, body in gets + locks + admin:
        for headers in [{}, *({"Authorization": value} for value in wrong)]:
            response = server.request(method, target, body, headers | handle)
            problem(response, 401)
            assert response.headers["WWW-Authenticate"].startswith("Bearer")
    for target in ["/healthz", "/readyz", "/openapi.json", "/"]:
        assert server.request("GET", target).status == 200, target

    foreign = [("GET", target.replace("deploy:web", "payroll"), None) for target in reads]
    foreign += [("POST", path("payroll"), None), ("GET", "/metrics", None)]
    foreign += [("POST", path("payroll", "/break"), {"token": hidden["token"]})]
    foreign += [("PUT", f"/v1/pauses/{pattern}", {"for": "1h"}) for pattern in ["*", "deploy*", "*deploy:*"]]
    for user, calls in [("viewer", locks + admin), ("ci", admin + foreign), ("oncall", foreign)]:
        for method, target, body in calls:
            problem(server.request(method, target, body, bearer(user) | handle), 403, "LH0403")
    problem(renew(server, hidden, bearer("ci")), 403)
    problem(release(server, hidden, None, bearer("ci")), 403)

    for user in ["viewer", "ci", "oncall"]:
        for target in reads:
            expect(server.request("GET", target, None, bearer(user)), 200)
    assert server.request("GET", "/metrics", None, bearer("viewer")).status == 200
    expect(renew(server, lease, bearer("oncall")), 200)
    for method, target, body in admin:
        expect(server.request(method, target, body, bearer("oncall")), 200)
    runs = server.request("GET", path("deploy:web", "/history"), None, bearer("ci")).json["runs"]
    assert "oncall" in runs[0]["broken_by"]


def test_lists_and_events_show_only_readable_names(serve, auth_file):
    server = serve("--auth-file", auth_file, "--allow", "pause")
    stream = server.send("GET", "/v1/events", None, bearer("ci"))
    assert stream.head.status == 200
    acquire(server, "payroll", bearer("root"))
    expect(server.request("PUT", "/v1/pauses/payroll*", {"for": "1h"}, bearer("root")), 200)
    acquire(server, "deploy:web", bearer("ci"))
    assert next_event(stream)[1]["name"] == "deploy:web"

    def read(target, user):
        return server.request("GET", target, None, bearer(user)).text

    for target in ["/v1/locks?all=true", "/v1/overview/locks", "/v1/overview"]:
        until_sampled(lambda target=target: all(name in read(target, "viewer") for name in ["payroll", "deploy:web"]))
        assert "deploy:web" in read(target, "ci") and "payroll" not in read(target, "ci")


def test_a_key_is_scoped_to_its_bearer_token(serve, auth_file):
    first, second = serve("--auth-file", auth_file), serve("--auth-file", auth_file)
    key = {"Idempotency-Key": str(uuid.uuid4())}
    lease = acquire(first, "deploy:web", bearer("ci") | key)
    refused(second, "deploy:web", "held", bearer("ci2") | key)
    assert acquire(second, "deploy:web", bearer("ci") | key)["token"] == lease["token"]


def test_the_auth_file_is_read_again(serve, auth_file):
    server = serve("--auth-file", auth_file)
    lease = acquire(server, "deploy:web", bearer("ci"))
    stream = server.send("GET", "/v1/events", None, bearer("viewer"))
    assert stream.head.status == 200
    hold = server.send("POST", path("deploy:held", "/hold"), {"ttl": "10m"}, bearer("ci"))
    assert next_event(hold)[0] == "held"
    write_tokens(auth_file, {"ci": 'read = ["*"]', "new": 'lock = ["*"]'})
    until(lambda: renew(server, lease, bearer("new")).status == 200)
    problem(renew(server, lease, bearer("ci")), 403)
    problem(server.request("GET", "/v1/locks", None, bearer("viewer")), 401)
    acquire(server, "after-the-change", bearer("new"))
    assert "after-the-change" not in str(list(stream.events()))
    assert [(kind, body["status"]) for kind, body in hold.events()] == [("error", 403)]

    # A broken file is reported, and neither opens the server nor locks everyone out.
    logged = len(server.stderr())
    replace(auth_file, f'[[token]]\nsecret = "{secret("new")}" oops')
    until(lambda: renew(server, lease, bearer("new")).status == 200 and auth_file.name in server.stderr()[logged:])
    problem(renew(server, lease), 401)
    expect(renew(server, lease, bearer("new")), 200)
    assert secret("new") not in server.stderr()

    replace(auth_file, "")
    until(lambda: renew(server, lease, bearer("new")).status == 401)
    problem(renew(server, lease), 401)


def test_unsafe_settings_stop_the_start(cli, auth_file):
    def refusal(*flags):
        process = cli("serve", *flags)
        assert process.returncode in (64, 78) and not process.stdout, process
        return process.stderr

    assert "--auth-file" in refusal("--listen", "0.0.0.0:0")
    local = ["--listen", "127.0.0.1:0"]
    assert "--tls-key" in refusal(*local, "--tls-cert", auth_file)
    assert auth_file.name in refusal(*local, "--tls-cert", auth_file, "--tls-key", auth_file)
    assert "missing.toml" in refusal(*local, "--auth-file", auth_file.with_name("missing.toml"))
    token = '[[token]]\nname = "ci"\nsecret = '
    for text in [f'{token}"hunter2"', f'{token}"hunter2{"0" * 16}"\nlocks = ["*"]', f"{token}hunter2"]:
        replace(auth_file, text)
        message = refusal(*local, "--auth-file", auth_file)
        assert auth_file.name in message and "hunter2" not in message


def test_an_error_in_the_auth_file_names_the_key_and_line(cli, auth_file):
    first = f'[[token]]\nname = "a"\nsecret = "{secret("a")}"\n\n[[token]]\n'
    second = f'{first}name = "b"\nsecret = "{secret("b")}"\n'
    for text, expected in [
        (f'{first}name = "b"', "the token at line 5 lacks the key `secret`"),
        (f'{first}secret = "{secret("b")}"', "the token at line 5 lacks the key `name`"),
        (f'{first}name = "b"\nsecret = "short"', "the token at line 5 needs a secret"),
        (f'{first}name = "b"\nsecret = {secret("b")}', "invalid value of `secret` at line 7"),
        (f'{second}locks = ["*"]', "unknown key `locks` at line 8"),
        (f'{second}{secret("b")} = ["*"]', "unknown key at line 8"),
        (f'{second}read = "{secret("b")}"', "invalid value of `read` at line 8"),
        (f'{second}name = "c"', "the key `name` is repeated at line 8"),
        (f'{second}lock = [""]', "the token at line 5 has an invalid pattern in `lock`"),
    ]:
        replace(auth_file, text)
        message = cli("serve", "--listen", "127.0.0.1:0", "--auth-file", auth_file).stderr
        assert expected in " ".join(message.split()) and "secret-of" not in message


def test_a_token_without_rights_learns_nothing_about_the_store(serve, auth_file):
    write_tokens(auth_file, {"idle": "read = []"})
    server = serve("--auth-file", auth_file)
    for target in ["/v1/overview", "/v1/overview/doctor", "/v1/overview/locks", "/v1/locks", "/v1/events", "/v1/jobs"]:
        response = server.request("GET", target, None, bearer("idle"))
        assert problem(response, 403)["detail"] == "this token has no rights" and "sqlite" not in response.text


def test_an_event_does_not_name_an_unreadable_lock_that_a_run_waits_for(serve, processes, auth_file):
    server = serve("--auth-file", auth_file)
    acquire(server, "payroll", bearer("root"))
    processes.start("run", "deploy:web", "--also", "payroll", "--wait", "10m", "--", "true")
    until(lambda: status(server, "deploy:web", bearer("ci"))["reserved"])

    def overview(user):
        return server.request("GET", "/v1/overview", None, bearer(user)).text

    until_sampled(lambda: "waiting for payroll" in overview("viewer"))
    assert "waiting for another lock" in overview("ci") and "payroll" not in overview("ci")


def make_certificate(directory):
    directory.mkdir(exist_ok=True)
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=test"
    command += " -addext subjectAltName=IP:127.0.0.1 -out cert.pem -keyout key.pem"
    subprocess.run(command.split(), cwd=directory, check=True, capture_output=True)


def test_a_replaced_certificate_is_loaded(serve, tmp_path):
    files = [tmp_path / "cert.pem", tmp_path / "key.pem"]
    make_certificate(tmp_path)
    make_certificate(tmp_path / "next")
    server = serve("--tls-cert", files[0], "--tls-key", files[1])
    server.context = ssl.create_default_context(cafile=files[0])
    hold = server.send("POST", path("job", "/hold"), {"ttl": "10m"})
    assert next_event(hold)[0] == "held"

    replace(files[0], (tmp_path / "next/cert.pem").read_text())
    until(lambda: "the previous certificate stays in use" in server.stderr())
    assert server.request("GET", "/healthz").status == 200

    replace(files[1], (tmp_path / "next/key.pem").read_text())
    until(lambda: server.stderr().count("reloaded the certificate") == 1)
    server.context = ssl.create_default_context(cafile=files[0])
    assert status(server, "job")["state"] == "held"

    server.process.send_signal(signal.SIGHUP)
    until(lambda: server.stderr().count("reloaded the certificate") == 2)
    assert server.stop() == 0


def test_sighup_stops_a_server_only_if_its_terminal_has_closed(processes):
    terminal, stderr = os.openpty()
    process = processes.start("serve", "--listen", "127.0.0.1:0", stdout=subprocess.PIPE, stderr=stderr)
    os.close(stderr)
    port = int(process.stdout.readline().rpartition(":")[2])
    process.send_signal(signal.SIGHUP)
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)) as connection:
        connection.request("GET", "/readyz")
        assert connection.getresponse().status == 200
    os.close(terminal)
    process.send_signal(signal.SIGHUP)
    assert process.wait(TIMEOUT) == 0


def test_tls(serve, tmp_path):
    make_certificate(tmp_path)
    server = serve("--tls-cert", tmp_path / "cert.pem", "--tls-key", tmp_path / "key.pem")
    assert server.url.startswith("https://")
    with pytest.raises(ssl.SSLCertVerificationError):
        server.request("GET", "/healthz")
    plain = http.client.HTTPConnection("127.0.0.1", server.port, timeout=60)
    with pytest.raises((http.client.HTTPException, ConnectionError)):
        plain.request("POST", path("job"))
        plain.getresponse()
    plain.close()

    server.context = ssl.create_default_context(cafile=tmp_path / "cert.pem")
    expect(release(server, acquire(server, "job", {"Origin": server.url})), 204)
    with server.send("POST", path("job", "/hold"), {"ttl": "10m"}) as hold:
        assert next_event(hold)[0] == "held"
    until(lambda: status(server, "job")["state"] == "free")


def test_a_unix_socket_is_reused_after_a_crash_but_not_taken_from_a_live_server(serve, cli, processes):
    address = f"unix:{processes.directory}/s"
    server = serve("--listen", address)
    assert server.url == address
    lease = acquire(server, "job")
    second = cli("serve", "--listen", address)
    assert second.returncode != 0 and not second.stdout, second
    with server.send("POST", path("held", "/hold"), {"ttl": "10m"}) as hold:
        assert next_event(hold)[0] == "held"
    until(lambda: status(server, "held")["state"] == "free")
    server.stop(signal.SIGKILL)
    expect(release(serve("--listen", address), lease), 204)

    document = processes.directory / "notes"
    document.write_text("keep me")
    assert cli("serve", "--listen", f"unix:{document}").returncode != 0
    assert document.read_text() == "keep me"


def test_a_foreign_host_or_origin_is_forbidden(serve):
    """The names appear only in headers. Every request goes to the test's server."""
    server = serve("--allow-host", "locks.example", "--allow-host", "ui.example")
    port = server.port
    hosts = ["other.example", f"other.example:{port}", "localhost.other.example", "127.0.0.1.other.example"]
    hosts += ["locks.example.other.example", "xlocks.example"]
    origins = [f"http://{host}" for host in hosts] + ["null", f"http://127.0.0.1:{port + 1}", "http://127.0.0.1"]
    foreign = [{"Host": host} for host in hosts] + [{"Origin": origin} for origin in origins]
    for headers in [*foreign, {"Host": "other.example", "Origin": "http://other.example"}]:
        for response in [post(server, "job", headers), server.request("GET", "/v1/locks", None, headers)]:
            assert "--allow-host" in str(problem(response, 403, "LH0403")), headers
            assert "Access-Control-Allow-Origin" not in response.headers
    assert status(server, "job")["state"] == "free"

    hosts = ["localhost", f"localhost:{port}", f"[::1]:{port}", "locks.example", "LOCKS.example:8443"]
    own = [{"Host": host} for host in hosts] + [{"Origin": server.url}, {"Origin": "https://ui.example"}]
    for headers in [*own, {"Host": "locks.example", "Origin": "https://locks.example"}]:
        expect(release(server, acquire(server, "job", headers), None, headers), 204)
