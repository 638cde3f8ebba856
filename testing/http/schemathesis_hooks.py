"""Adjusts the requests that Schemathesis generates for test_schemathesis.py."""

import collections
import json
import urllib.request

import schemathesis

counts = collections.Counter()


@schemathesis.hook
def before_call(context, case, kwargs):
    body = case.body if isinstance(case.body, dict) else {}
    if isinstance(body.get("wait"), str) and any(map(str.isdigit, body["wait"])):
        body["wait"] = "10ms"
    if case.method == "PUT" and "pattern" in case.path_parameters:
        # A pause of `*` would refuse every later acquire.
        case.path_parameters["pattern"] = f"paused:{case.path_parameters['pattern']}"

    # Random names and handles are nearly all refused, so every other request gets real ones.
    counts[case.operation.label] += 1
    if counts[case.operation.label] % 2 or not case.path_parameters:
        return
    name = f"lock-{counts.total()}"
    if "pattern" in case.path_parameters:
        case.path_parameters["pattern"] = "paused:*"
        if isinstance(body.get("for"), str):
            body["for"] = "1h"
    elif case.path.endswith(("/lease", "/break")):
        url = f"{case.operation.base_url.rstrip('/')}/v1/locks/{name}"
        with urllib.request.urlopen(url, b'{"ttl":"1h"}') as response:
            grant = json.load(response)
        case.path_parameters["name"] = name
        case.headers["Lease"] = grant["lease"]
        if isinstance(body.get("token"), int):
            body["token"] = grant["token"]
    else:
        is_new = case.method == "POST" and counts[case.operation.label] % 4
        case.path_parameters["name"] = name if is_new else "job"
