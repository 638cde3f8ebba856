"""Handles that a client has edited, and secrets that must not be shown."""

import base64
import json
import uuid

from api import LONG, LONG_MS, acquire, expect, next_event, path, post, problem, refused, release, renew, status
from support import until_sampled


def decode(text):
    return base64.urlsafe_b64decode(text + "==")


def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def test_only_the_secret_of_a_handle_has_authority(serve):
    server = serve()
    lease, neighbour = acquire(server, "job"), acquire(server, "neighbour")
    version, secret, token = lease["lease"].split(".")
    assert version == "v1"

    def edited(*parts):
        return lease | {"lease": ".".join(parts)}

    for malformed in [edited(""), edited(token), edited("v2", secret, token), edited(version, secret[:-2], token)]:
        problem(renew(server, malformed), 400, "LH0400")
        problem(release(server, malformed), 400, "LH0400")
    other_secret = edited(version, encode(decode(secret)[::-1]), token)
    for foreign in [other_secret, edited(neighbour["lease"]), lease | {"name": "neighbour"}]:
        problem(renew(server, foreign), 410)
        problem(release(server, foreign), 410)
        problem(release(server, foreign, {"succeeded": True}), 410)
    assert expect(renew(server, edited(version, secret, str(lease["token"] + 5))), 200)["token"] == lease["token"]
    expect(renew(server, neighbour), 200)

    job = acquire(server, "once", once_key="k")
    front, _, terms = job["lease"].rpartition(".")
    terms = json.loads(decode(terms)) | {"ttl": "9h", "ttl_ms": 32_400_000, "cooldown_ms": 32_400_000}
    job["lease"] = f"{front}.{encode(json.dumps(terms).encode())}"
    assert expect(renew(server, job), 200)["left_ms"] <= LONG_MS
    assert status(server, "once")["holders"][0]["ttl_ms"] == LONG_MS
    expect(release(server, job, {"succeeded": False}), 204)
    acquire(server, "once", once_key="k")


def test_no_handle_secret_or_key_is_listed_or_logged(serve, cli, tmp_path):
    bearer, key = "a-secret-of-some-length", str(uuid.uuid4())
    (tmp_path / "tokens.toml").write_text(f'[[token]]\nname = "ci"\nsecret = "{bearer}"\nadmin = ["*"]\n')
    server = serve("-vv", "--auth-file", tmp_path / "tokens.toml", "--allow", "break")
    auth = {"Authorization": f"Bearer {bearer}"}
    stream = server.send("GET", "/v1/events", None, auth)
    assert stream.head.status == 200
    leases = [acquire(server, "keyed", auth | {"Idempotency-Key": key}), acquire(server, "plain", auth)]
    leases += [acquire(server, "once", auth, once_key="k"), acquire(server, "broken", auth)]
    leases += [next_event(server.send("POST", path("hold", "/hold"), {"ttl": LONG}, auth))[1]]

    answers = [renew(server, lease, auth) for lease in leases]
    answers += [release(server, leases[2], {"succeeded": True}, auth), renew(server, leases[2], auth)]
    answers += [server.request("POST", path("broken", "/break"), {"token": leases[3]["token"]}, auth)]
    answers += [renew(server, leases[1] | {"lease": leases[1]["lease"] + "x"}, auth)]
    answers += [post(server, "keyed", auth | {"Idempotency-Key": key + "x"})]
    answers += [post(server, "keyed", {"Authorization": f"Bearer {bearer}x"})]
    until_sampled(lambda: '"hold"' in server.request("GET", "/v1/overview/locks", None, auth).text)
    targets = ["/v1/locks?all=true", "/v1/overview", "/v1/overview/locks", "/metrics"]
    for name in [lease["name"] for lease in leases]:
        targets += [path(name), path(name, "/history"), f"/v1/overview/locks/{name}"]
    answers += [server.request("GET", target, None, auth) for target in targets]
    shown = [f"{answer.headers}{answer.text}" for answer in answers]
    shown += [str(refused(server, name, "held", auth)) for name in ["keyed", "plain"]]
    shown += [cli("list", "--all", "--json").stdout, cli("status", "keyed").stdout]
    assert server.stop() == 0
    shown += [*stream.lines(), server.stdout(), server.stderr()]

    ids = [decode(lease["lease"].split(".")[1]) for lease in leases]
    secrets = [bearer, key, key.replace("-", ""), *map(encode, ids), *(each.hex() for each in ids)]
    for text in shown:
        assert not [secret for secret in secrets if secret in text], text
