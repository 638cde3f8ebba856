"""A server without a namespace, and the jobs that it sees in one."""

from api import expect, problem
from support import until


def add_to_list(cli, name):
    """A job of another namespace joins the list once a reader names it."""
    assert name in cli("jobs", name).stdout


def test_a_job_of_another_namespace_is_refused_with_the_flag(serve, cli):
    cli("run", "purge", "--namespace", "app", "--overdue", "26h", "--keep-output", "1k", "-c", "echo purged")
    add_to_list(cli, "app:purge")
    server = serve("--allow", "pause,trigger,output")
    for method, route, body in [
        ("PUT", "/v1/pauses/app:purge", {"for": "1h"}),
        ("DELETE", "/v1/pauses/app:purge", None),
        ("POST", "/v1/jobs/app:purge/trigger", None),
        ("GET", "/v1/locks/app:purge/output", None),
    ]:
        assert "--namespace app" in problem(server.request(method, route, body), 404)["hint"]
    until(lambda: expect(server.request("GET", "/v1/jobs"), 200)["jobs"])
    [warning] = expect(server.request("PUT", "/v1/pauses/*", {"for": "1h"}), 200)["warnings"]
    assert "app:purge" in warning
    assert expect(server.request("GET", "/v1/locks/app:purge"), 200)["state"] == "free"


def test_a_colon_in_a_name_is_no_namespace(serve, cli):
    cli("run", "app:report", "--overdue", "26h", "--", "true")
    server = serve("--allow", "pause")
    for pattern in ["app:report", "app:*"]:
        assert "warnings" not in expect(server.request("PUT", f"/v1/pauses/{pattern}", {"for": "1h"}), 200)
    assert expect(server.request("GET", "/v1/locks/app:report"), 200)["state"] == "paused"


def test_a_pause_that_the_job_does_not_obey_silences_no_alert(serve, cli, webhook):
    assert cli("pause", "*", "--for", "1h").returncode == 0
    assert cli("run", "purge", "--namespace", "app", "--overdue", "26h", "--", "false").returncode == 1
    add_to_list(cli, "app:purge")
    serve("--notify-url", webhook.url)
    assert webhook.next_event() == ("app:purge", "failed")
