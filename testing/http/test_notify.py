"""`serve --notify-url`."""

import base64
import json
import queue
import signal
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from stores import on_stores
from support import TIMEOUT, until

SENDS = "this server sends the notifications"
HANG = None


class Webhook(ThreadingHTTPServer):
    """Queues each request, and responds with `status(body)`."""

    def __init__(self):
        webhook = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                status = webhook.status(body)
                webhook.requests.put({**body, "path": self.path, "headers": self.headers})
                if status is HANG:
                    self.rfile.read()
                else:
                    self.send_response(status)
                    self.send_header("Location", "/elsewhere")
                    self.end_headers()

            def log_message(self, *_):
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        self.requests, self.status = queue.Queue(), lambda _: 204
        self.url = f"http://ann:s3cret-password@127.0.0.1:{self.server_port}/s3cret-path?key=s3cret-key"

    def next(self):
        return self.requests.get(timeout=TIMEOUT)

    def next_event(self):
        request = self.next()
        return request["job"]["name"], request["event"]


@pytest.fixture
def webhook():
    with Webhook() as webhook:
        threading.Thread(target=webhook.serve_forever, args=[0.05], daemon=True).start()
        yield webhook
        webhook.shutdown()


def sender(serve, webhook, *flags):
    server = serve("--notify-url", webhook.url, *flags)
    until(lambda: SENDS in server.stderr())
    return server


def run(cli, name, command, limit="1h"):
    cli("run", name, "--overdue", limit, "-c", command)


def test_a_job_fails_becomes_overdue_and_recovers(serve, cli, webhook):
    sender(serve, webhook)
    run(cli, "healthy", "true")
    run(cli, "backup", "exit 3")
    failed = webhook.next()
    assert (failed["event"], failed["text"]) == ("failed", "job backup has failed")
    assert failed["job"]["last_failure"]["reason"] == "exit 3"
    assert failed["path"] == "/s3cret-path?key=s3cret-key"
    assert failed["headers"]["Authorization"] == "Basic " + base64.b64encode(b"ann:s3cret-password").decode()
    assert failed["headers"]["Idempotency-Key"] == failed["id"]
    run(cli, "backup", "exit 4", limit="1s")
    overdue = webhook.next()
    run(cli, "backup", "true")
    recovered = webhook.next()
    run(cli, "backup", "exit 3")
    events = [failed, overdue, recovered, webhook.next()]
    assert [event["event"] for event in events] == ["failed", "overdue", "recovered", "failed"]
    assert len({event["id"] for event in events}) == 4


def test_one_of_several_servers_sends_and_the_next_goes_on(serve, cli, webhook):
    first, second = sender(serve, webhook), serve("--notify-url", webhook.url)
    for name in "ab":
        run(cli, name, "false")
        assert webhook.next_event() == (name, "failed")
    # A sender posts only after it has stored the previous notification, so just this one can be repeated.
    webhook.status = lambda _: HANG
    run(cli, "c", "false")
    unconfirmed = webhook.next()
    assert SENDS not in second.stderr()
    webhook.status = lambda _: 200
    assert first.stop() == 0
    assert webhook.next()["id"] == unconfirmed["id"]
    run(cli, "a", "true")
    assert webhook.next_event() == ("a", "recovered")


def test_a_failure_while_no_server_ran_is_sent_with_its_recovery(serve, cli, webhook):
    sender(serve, webhook).stop(signal.SIGTERM)
    run(cli, "a", "false")
    run(cli, "a", "true")
    sender(serve, webhook)
    assert [webhook.next_event(), webhook.next_event()] == [("a", "failed"), ("a", "recovered")]


@on_stores()
def test_every_store_keeps_what_was_sent(serve, cli, webhook, store, name):
    def start():
        return serve("--notify-url", webhook.url, "--namespace", name, store=store)

    first = start()
    cli("run", "a", "--namespace", name, "--overdue", "1h", "--", "false", store=store)
    assert webhook.next_event() == ("a", "failed")
    cli("run", "b", "--namespace", name, "--overdue", "1h", "--", "false", store=store)
    assert webhook.next_event() == ("b", "failed")
    first.stop()
    cli("run", "a", "--namespace", name, "--overdue", "1h", "--", "true", store=store)
    start()
    assert webhook.next_event() == ("a", "recovered")


def test_paused_and_retired_jobs_are_not_sent(serve, cli, webhook):
    for name in ["paused", "retired", "still-failing"]:
        run(cli, name, "false")
    assert cli("pause", "paused", "--for", "1h").returncode == 0
    assert cli("jobs", "retire", "retired").returncode == 0
    sender(serve, webhook)
    assert webhook.next_event() == ("still-failing", "failed")
    assert cli("resume", "paused").returncode == 0
    assert webhook.next_event() == ("paused", "failed")


@pytest.mark.parametrize("status", [500, 302, pytest.param(HANG, marks=pytest.mark.full)])
def test_a_failed_post_is_repeated_and_logged_without_the_url(serve, cli, webhook, status):
    statuses = iter([status, status])
    webhook.status = lambda _: next(statuses, 200)
    server = sender(serve, webhook)
    run(cli, "a", "false")
    assert len({webhook.next()["id"] for _ in range(3)}) == 1
    until(lambda: "accepts notifications again" in server.stderr())
    assert server.stderr().count("cannot notify that job a has failed") == 1
    assert "s3cret" not in server.stderr() + server.stdout() + cli("list", "--json").stdout


def test_a_refused_notification_does_not_hold_up_the_others(serve, cli, webhook):
    webhook.status = lambda body: 400 if body["job"]["name"] == "a" else 200
    for name in "ab":
        run(cli, name, "false")
    sender(serve, webhook)
    assert [webhook.next_event()[0] for _ in range(3)] == ["a", "b", "a"]


def test_https_needs_a_trusted_certificate(processes, serve, cli, tmp_path):
    certificate, key = tmp_path / "certificate.pem", tmp_path / "key.pem"
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
    leaf = ["-addext", "basicConstraints=CA:FALSE", "-out", certificate, "-keyout", key]
    subprocess.run([*request.split(), *leaf], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    run(cli, "a", "false")
    with Webhook() as webhook:
        webhook.socket = context.wrap_socket(webhook.socket, server_side=True)
        threading.Thread(target=webhook.serve_forever, args=[0.05], daemon=True).start()
        processes.environment["LEASEHOLD_NOTIFY_URL"] = webhook.url.replace("http:", "https:") + "\r\n"
        distrustful = serve()
        until(lambda: "certificate" in distrustful.stderr())
        distrustful.stop()
        assert "s3cret" not in distrustful.stderr()
        processes.environment["SSL_CERT_FILE"] = str(certificate)
        serve()
        assert webhook.next_event() == ("a", "failed")
        webhook.shutdown()


@pytest.mark.parametrize("url", ["s3cret.example/hook", "ftp://s3cret.example/", "https://", ""])
def test_an_invalid_url_is_refused_and_not_shown(cli, url):
    result = cli("serve", "--listen", "127.0.0.1:0", "--notify-url", url)
    assert result.returncode == 64
    assert "http:// or https://" in result.stderr
    assert "s3cret" not in result.stderr
