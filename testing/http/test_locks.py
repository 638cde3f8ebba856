"""Acquiring, renewing and releasing through one server, beside the CLI."""

import json
from urllib.parse import unquote

from api import (
    LONG_MS,
    acquire,
    enqueue,
    expect,
    history,
    next_event,
    output,
    path,
    post,
    problem,
    refused,
    release,
    renew,
    start_waiting,
    status,
    take_answered,
    waiting,
)
from support import until


def holders(server, name):
    return status(server, name)["holders"]


def queue(server, name):
    return [waiter["host"] for waiter in status(server, name)["waiters"]]


def test_a_lease_is_acquired_renewed_and_released(serve, cli):
    server = serve()
    assert status(server, "deploy")["state"] == "free"
    lease = acquire(server, "deploy", note="release 7", holder="ci-3")
    assert set(lease) >= {"name", "token", "lease", "left_ms", "waited_ms"}
    assert 0 < lease["left_ms"] <= LONG_MS

    response = post(server, "deploy")
    busy = problem(response, 409, "LH0011")
    assert (busy["reason"], busy["retryable"], response.headers["Lock-Name"]) == ("held", True, "deploy")
    holder = busy["holder"]
    assert (holder["host"], holder["note"], holder["token"]) == ("ci-3", "release 7", lease["token"])
    timed_out = problem(post(server, "deploy", wait="100ms"), 409, "LH0012")
    assert timed_out["holder"]["token"] == lease["token"]

    [by_cli] = output(cli("status", "deploy", "--json"))
    by_server = status(server, "deploy")
    assert by_server.keys() == by_cli.keys() and by_server["holders"][0].keys() == by_cli["holders"][0].keys()
    assert by_server["token"] == by_cli["token"] == lease["token"]
    assert by_server["holders"][0]["ttl_ms"] == LONG_MS
    assert cli("try", "deploy", "--ttl", "30s").returncode == 75

    renewed = expect(renew(server, lease), 200)
    assert (renewed["name"], renewed["token"]) == ("deploy", lease["token"]) and 0 < renewed["left_ms"] <= LONG_MS
    assert holders(server, "deploy")[0]["renewals"] == by_server["holders"][0]["renewals"] + 1
    expect(release(server, lease), 204)

    successor = acquire(server, "deploy")
    assert successor["token"] > lease["token"] and successor["lease"] != lease["lease"]
    problem(renew(server, lease), 410, "LH0031")
    problem(release(server, lease), 410, "LH0031")
    assert status(server, "deploy")["token"] == successor["token"]


def test_a_namespace_is_that_of_the_cli(serve, cli):
    lease = acquire(serve("--namespace", "prod"), "report")
    assert output(cli("status", "report", "--namespace", "prod", "--json"))[0]["token"] == lease["token"]
    assert cli("status", "report").returncode == 1


def test_readers_share_and_slots_are_counted(serve, cli):
    server = serve()
    readers = [acquire(server, "catalog", shared=True) for _ in range(2)]
    assert cli("run", "catalog", "--shared", "--busy", "fail", "--", "true").returncode == 0
    for reader in readers:
        refused(server, "catalog", "held")
        expect(renew(server, reader), 200)
        expect(release(server, reader), 204)
    acquire(server, "catalog")
    refused(server, "catalog", "held", shared=True)

    first, second = (acquire(server, "smtp", slots=2) for _ in range(2))
    refused(server, "smtp", "held", slots=2)
    assert cli("run", "smtp", "--slots", 2, "--busy", "fail", "--", "true").returncode == 75
    refused(server, "smtp", "held", slots=3)
    expect(release(server, first), 204)
    acquire(server, "smtp", slots=3)
    refused(server, "smtp", "held", slots=3)
    assert status(server, "smtp")["limit"] == 2
    expect(renew(server, second), 200)
    expect(release(server, second), 204)
    for _ in range(2):
        acquire(server, "smtp", slots=3)
    assert status(server, "smtp")["limit"] == 3


def test_each_waiter_gets_its_turn_and_a_closed_one_leaves_the_queue(serve):
    server = serve()
    lease = acquire(server, "queue")
    calls = [start_waiting(server, "queue") for _ in range(10)]
    for index in [8, 2, 0]:
        calls.pop(index).close()
    until(lambda: waiting(server) == len(calls))
    while calls:
        expect(release(server, lease), 204)
        previous, lease = lease, expect(take_answered(calls), 201)
        assert lease["token"] > previous["token"] and status(server, "queue")["token"] == lease["token"]
    enqueue(server, "queue").close()
    until(lambda: waiting(server) == 0 and not queue(server, "queue"))
    expect(release(server, lease), 204)
    assert status(server, "queue")["state"] == "free"


def test_fair_waiters_go_in_order_across_servers(serve):
    first, second = serve(), serve()
    lease = acquire(first, "queue")
    calls = {}
    for host, server in [("a", first), ("b", first), ("c", second), ("d", first)]:
        calls[host] = enqueue(server, "queue", fair=True, holder=host)
    assert queue(first, "queue") == list(calls)
    for host, call in calls.items():
        expect(release(second, lease), 204)
        refused(second, "queue", "held")
        lease = expect(call.response(), 201)
        assert [holder["host"] for holder in holders(first, "queue")] == [host]


def test_a_cooldown_of_the_cli_is_respected(serve, cli):
    assert cli("run", "mail", "--at-least", "10m", "--", "true").returncode == 0
    refused(serve(), "mail", "cooldown")


def test_encoded_names_are_the_locks_of_the_cli(serve, cli):
    server = serve()
    for name in ["a/b", "a+b", "x/hold", "x/lease", "a//b", "a/../b", "k=v@h:1"]:
        lease = acquire(server, name)
        assert output(cli("status", name, "--json"))[0]["token"] == lease["token"]
        answers = [post(server, name), renew(server, lease), server.request("GET", path(name))]
        answers += [server.request("GET", path(name, "/history")), release(server, lease), renew(server, lease)]
        assert [answer.status for answer in answers] == [409, 200, 200, 200, 204, 410]
        for answer in answers:
            assert unquote(answer.headers["Lock-Name"]) == name, answer
            assert answer.status == 204 or answer.json["name"] == name, answer

    assert expect(server.request("POST", "/v1/locks/a+b"), 201)["name"] == "a+b"
    # A proxy that decodes %2F turns the name `x/hold` into a hold of `x`. The answer shows that.
    with server.send("POST", "/v1/locks/x/hold") as hold:
        assert next_event(hold)[1]["name"] == hold.head.headers["Lock-Name"] == "x"
    for target in ["/v1/locks/a/b", "/v1/locks/a/", "/v1/locks//a"]:
        problem(server.request("POST", target), 404)
    for segment in ["a%20b", "a%252Fb", "lh:x", "-a", "a%00b", "%FF", "a" * 201]:
        problem(server.request("POST", f"/v1/locks/{segment}"), 400)
    assert [status(server, name)["state"] for name in ["a", "a/b"]] == ["free", "free"]

    lease = acquire(serve("--raw-name"), "größe 100%?")
    assert output(cli("status", "größe 100%?", "--raw-name", "--json"))[0]["token"] == lease["token"]
    assert status(server, "größe 100%?")["token"] == lease["token"]


def test_a_body_is_honoured_or_refused_but_never_ignored(serve):
    server = serve()
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    good = [(None, {}, 30_000), ("{}", {}, 30_000), ('{"ttl":"5m"}', form, 300_000), ('{"ttl":"5m"}', {}, 300_000)]
    for index, (body, headers, ttl_ms) in enumerate(good):
        expect(server.request("POST", path(f"good{index}"), body, headers), 201)
        assert holders(server, f"good{index}")[0]["ttl_ms"] == ttl_ms

    misspelt = problem(server.request("POST", path("bad"), {"tll": "5m"}), 400, "LH0400")
    assert "tll" in misspelt["detail"] and "ttl" in misspelt["detail"] + misspelt["hint"]
    bad = ["ttl=5m", "{", "[]", '["5m"]', '"5m"', '{"ttl":"5m"} x', '{"ttl":"5m","ttl":"1s"}', b"\xff"]
    bad += [{"ttl": ttl} for ttl in [300, "300", "", "0s", "-5s", "5M", "forever", "99999999999999999999d"]]
    bad += [{"wait": wait} for wait in [5, "25h", "forever"]]
    bad += [{"slots": slots} for slots in [0, -1, 1.5, "2", 2**64]]
    bad += [{"shared": "yes"}, {"shared": True, "slots": 2}, {"once": "daily", "once_key": "k"}, {"once_key": ""}]
    bad += [{"once": "daily", "tz": "Mars/Olympus"}]
    for suffix in ["", "/hold"]:
        for body in bad:
            with server.send("POST", path("bad", suffix), body, form) as call:
                assert call.head.status == 400, (suffix, body)
                problem(call.response(), 400)
        problem(server.request("POST", path("bad", f"{suffix}?ttl=5m")), 400, "LH0400")
    assert status(server, "bad")["state"] == "free"

    problem(server.request("PATCH", path("bad")), 405)
    problem(server.request("GET", "/v1/nothing"), 404)
    for method in ["PUT", "DELETE"]:
        assert "Lease" in json.dumps(problem(server.request(method, path("good0", "/lease")), 400))


def test_a_name_that_belongs_to_another_store_is_refused(serve, processes, tmp_path):
    config = tmp_path / "config.toml"
    config.write_text(f"""
        store = "{processes.store}"
        [stores.money]
        url = "sqlite:{tmp_path}/money.db"
        [[lock]]
        match = "payment:*"
        store = "money"
    """)
    server = serve("--config", config, store="")
    problem(post(server, "payment:1"), 400)
    acquire(server, "report:1")


def test_lists_and_history_match_the_cli(serve, cli):
    server = serve()
    acquire(server, "report:held")
    acquire(server, "other")
    assert cli("run", "report:done", "--", "false").returncode == 1
    succeeded = acquire(server, "report:done", holder="web-1")
    expect(release(server, succeeded, {"succeeded": True}), 204)

    def names(query):
        return sorted(lock["name"] for lock in expect(server.request("GET", f"/v1/locks{query}"), 200)["locks"])

    assert names("") == ["other", "report:held"]
    assert names("?match=report:*") == ["report:held"]
    assert names("?match=report:*&all=true") == ["report:done", "report:held"]
    runs = history(server, "report:done")
    assert [run["outcome"] for run in runs] == ["ok", "failed"]
    assert (runs[0]["token"], runs[0]["host"]) == (succeeded["token"], "web-1")
    assert runs == output(cli("history", "report:done", "--json"))
    assert expect(server.request("GET", path("report:done", "/history?limit=1")), 200)["runs"] == runs[:1]
    problem(server.request("GET", path("report:done", "/history?limit=many")), 400)


def test_events_show_leases_of_the_server_and_of_other_processes(serve, cli):
    server = serve()
    early = acquire(server, "app:early")
    stream = server.send("GET", "/v1/events?match=app:*")
    assert stream.head.headers["Content-Type"].startswith("text/event-stream")
    assert stream.head.headers["X-Accel-Buffering"] == "no"
    until(lambda: server.request("GET", "/v1/overview").json["sample"])
    seen = []

    def wait_for(*wanted):
        events = stream.events()
        while wanted not in seen:
            kind, event = next(events)
            assert kind is None and event["v"] == 1, event
            seen.append((event["event"], event["name"], event["token"]))

    acquire(server, "unrelated")
    brief = acquire(server, "app:brief")
    expect(release(server, brief), 204)
    wait_for("acquired", "app:brief", brief["token"])
    wait_for("released", "app:brief", brief["token"])
    expect(release(server, early), 204)
    [by_cli] = output(cli("try", "app:cli", "--ttl", "10m", "--json"))
    assert cli("pause", "app:later", "--for", "1h").returncode == 0
    wait_for("acquired", "app:cli", by_cli["token"])
    wait_for("paused", "app:later", None)
    wait_for("released", "app:early", early["token"])
    assert len(set(seen)) == len(seen), "an event was sent twice"
    assert all(name.startswith("app:") for _, name, _ in seen)


def test_each_holder_has_its_token_and_none_has_the_pid_of_the_server(serve, cli):
    server = serve()
    leases = [acquire(server, "pool", slots=2, holder=host) for host in ["web-1", "web-2"]]
    holders = status(server, "pool")["holders"]
    assert [(holder["token"], holder["pid"]) for holder in holders] == [(lease["token"], None) for lease in leases]
    acquire(server, "job", holder="web-3")
    assert "web-3 (anonymous, http)" in refused(server, "job", "held")["detail"]
    assert "web-3 · anonymous · http" in cli("status", "job").stdout
    assert " web-3 " in cli("list", "job").stdout
