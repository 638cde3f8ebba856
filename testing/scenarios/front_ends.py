"""Makes one call through a front end, and describes its result in words that all front ends share.

Each library has a driver, which takes `KIND NAME OPTION=VALUE...` and reads its configuration as the CLI does:

1. It prints `ready`, reads a line, and makes the call.
2. If user code gets to run, it prints `held` or `unprotected`, and reads an `Ending`. If a `job` reads `describe`
   instead, it prints the fields of its `Attempt` and reads again. A retry repeats this step.
3. It prints `released`, `busy`, `skipped`, `paused`, `done`, `gave_up`, or an error's code followed by `cooldown` or
   the reason for a loss.

The kind `schedule` repeats step 2 for each run, and exits after SIGTERM. It takes step 3 only if it cannot begin.
"""

import json
import shlex
import signal
import time
import uuid
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any, Literal, NamedTuple, Protocol, TypedDict

import api
from programs import EXECUTABLE, Program
from support import Response, Server, until

CLI, HTTP, JAVA, NODE = ("cli",), ("http",), ("java",), ("node",)
LIBRARIES = ("rust", "python", *JAVA, *NODE)
SCHEDULERS = CLI + LIBRARIES
FRONT_ENDS = SCHEDULERS + HTTP

Kind = Literal["lock", "try", "job", "once", "shedlock", "fail_open", "reentrant", "schedule"]
"""`lock` waits, by default forever. `try` is a plain try. In Node.js, that is a wait of 0.

`job` is `client.job`, in Rust with `run_retrying`, and over HTTP `"job": true`. Only HTTP has `once`, an acquire with
that field and without `job`. Only Java has `shedlock`, a run of the ShedLock provider. All three are skipped while the
lock is held.

`fail_open` waits as `lock` does. `reentrant` takes its lock twice as one holder, and takes step 2 before each release.

`schedule` is a `Scheduler`, whose period is its cron expression.
"""

Ending = Literal["succeed", "fail", "await_loss"]
FAILURE = "no rows"
"""The reason that a `job` gives when it fails."""

Launch = Callable[[Sequence[str]], Program]


class Options(TypedDict, total=False):
    """Times are in milliseconds. With `url`, a library gets its store and timeout as arguments.

    With `connected`, a library has logged in before the call starts.

    With `repeating`, an HTTP client repeats its acquire after a failure, and any request after a 503.
    The other front ends do that by themselves.
    """

    wait: int
    ttl: int
    at_least: int
    at_most: int
    overdue: int
    slots: int
    shared: bool
    note: str
    period: str
    key: str
    standby: int
    retries: int
    retry_delay: int
    catch_up: int
    url: str
    timeout: int
    connected: bool
    repeating: bool


@dataclass(frozen=True)
class Request:
    kind: Kind
    name: str
    options: Options

    def fields(self) -> dict[str, object]:
        """Returns the options as the CLI and HTTP write them."""
        names = {"period": "once", "key": "once_key", "url": "store"}
        times = ("wait", "ttl", "at_least", "at_most", "overdue", "standby", "retry_delay", "catch_up", "timeout")
        options = {key: value for key, value in self.options.items() if key not in ("connected", "repeating")}
        return {names.get(key, key): f"{value}ms" if key in times else value for key, value in options.items()}


class Attempt(NamedTuple):
    """What the user code of a job learns about its run."""

    number: int
    period_start: int
    """In seconds since the epoch."""


class Call(Protocol):
    def start(self) -> None:
        """Makes the call, without waiting for its result."""

    def outcome(self) -> str:
        """Waits until user code runs or the call ends."""

    def end(self, ending: Ending = "succeed") -> str:
        """Ends the user code, and returns the result of the release, or `held` if the code runs again."""

    def end_frozen(self, ending: Ending, store: str, meanwhile: Callable[[], object]) -> str:
        """Like `end`, with a front end that can neither renew nor stop the user code until `meanwhile` returns."""

    def attempt(self) -> Attempt:
        """Asks the user code of a job with a period about its run."""

    def renew(self) -> None:
        """Renews the lease once, unless the front end does that by itself."""

    def crash(self) -> None:
        """Ends the caller as the failure of its host would."""

    def messages(self) -> str:
        """Returns what the front end has written to standard error, and the hints that an HTTP client has got."""


_WORDS = {
    "LH0011": "busy",
    "LH0011 cooldown": "cooldown",
    "LH0012": "timed out",
    "LH0031 held_too_long": "stopped",
    "LH0101": "unreachable",
    "LH0111": "unsupported",
    **dict.fromkeys(["LH0003", "LH0004", "LH0005", "LH0080", "LH0400"], "invalid"),
}


def describe(event: str) -> str:
    return _WORDS.get(event, event.replace("LH0031", "lost"))


def describe_error(code: str, message: str) -> str:
    """The CLI and HTTP give these details only in their messages."""
    if code == "LH0031" and "broken by" in message:
        return "lost broken"
    if code == "LH0031" and "at_most" in message:
        return "stopped"
    return "cooldown" if code == "LH0011" and "cooldown" in message else describe(code)


def _launch_driver(request: Request, launch: Launch, driver: Sequence[str]) -> Program:
    options = [f"{key}={value}" for key, value in request.options.items()]
    return launch([*driver, request.kind, request.name, *options])


def _flags(fields: dict[str, object]) -> list[str]:
    return [f"--{key.replace('_', '-')}" + ("" if value is True else f"={value}") for key, value in fields.items()]


_USER_CODE = """
    if [ "$LEASE_TOKEN" ]; then echo held; else echo unprotected; fi >> "$EVENTS"
    read ending
    if [ "$ending" = describe ]; then
        echo "$LEASE_ATTEMPT $(date -d "$LEASE_PERIOD_START" +%s)" >> "$EVENTS"
        read ending
    fi
    [ "$ending" = await_loss ] && read never
    [ "$ending" = succeed ]
"""


class _InProgram:
    """What is the same for all user code that runs in a program."""

    _program: Program

    def outcome(self) -> str:
        raise NotImplementedError

    def end_frozen(self, ending: Ending, store: str, meanwhile: Callable[[], object]) -> str:
        self._program.halt(signal.SIGSTOP, store)
        self._program.send(ending)
        meanwhile()
        self._program.process.send_signal(signal.SIGCONT)
        return self.outcome()

    def attempt(self) -> Attempt:
        self._program.send("describe")
        return Attempt(*map(int, self._program.receive().split()))

    def renew(self) -> None:
        """The program does that by itself."""

    def crash(self) -> None:
        self._program.crash()

    def messages(self) -> str:
        return self._program.stderr()


class LibraryCall(_InProgram):
    def __init__(self, request: Request, launch: Launch, driver: Sequence[str]) -> None:
        self._program = _launch_driver(request, launch, driver)
        self._program.expect("ready")

    def start(self) -> None:
        self._program.send("start")

    def outcome(self) -> str:
        return describe(self._program.receive())

    def end(self, ending: Ending = "succeed") -> str:
        self._program.send(ending)
        return self.outcome()


class CliCall(_InProgram):
    """`leasehold try` for a plain try, and otherwise `leasehold run`."""

    _SCRIPT = (
        'lease=$("$0" try --while-pid=$$ --print=sh "$@") && eval "$lease" && echo held && read ending && "$0" release'
    )

    def __init__(self, request: Request, launch: Launch, directory: Path) -> None:
        self._request, self._launch, self._report = request, launch, directory / f"{uuid.uuid4()}.json"

    def start(self) -> None:
        kind, fields = self._request.kind, self._request.fields()
        if kind in ("lock", "fail_open") and fields.setdefault("wait", "forever") == "0ms":
            del fields["wait"]
            fields["busy"] = "fail"
        if kind == "fail_open":
            fields["store_down"] = "run"
        if kind == "try":
            command = ["sh", "-c", self._SCRIPT, EXECUTABLE]
        else:
            command = [EXECUTABLE, "run", f"--report={self._report}", "-c", _USER_CODE]
        self._program = self._launch([*command, "--json", *_flags(fields), self._request.name])

    def outcome(self) -> str:
        event = self._program.receive()
        return self._result() if event == "exited" else event

    def end(self, ending: Ending = "succeed") -> str:
        self._program.send(ending)
        return self.outcome()

    def _result(self) -> str:
        lines = self.messages().splitlines() + (self._report.read_text().splitlines() if self._report.exists() else [])
        for record in reversed([json.loads(line) for line in lines if line.startswith("{")]):
            if record.get("outcome") == "skipped":
                return "skipped" if record["reason"] == "busy" else str(record["reason"])
            if record.get("outcome") == "at_most":
                return "stopped"
            if error := record.get("error"):
                return "paused" if "paused" in error["message"] else describe_error(error["code"], error["message"])
        code = self._program.process.returncode
        return {0: "released", 1: "released", 75: "busy"}.get(code, f"exit code {code}")


class Scheduler(_InProgram):
    """A library's `schedule`, or `leasehold cron`. It starts at once, and reports only the starts of its runs."""

    def __init__(self, program: Program) -> None:
        self._program = program

    @classmethod
    def of_library(cls, request: Request, launch: Launch, driver: Sequence[str]) -> Scheduler:
        program = _launch_driver(request, launch, driver)
        program.expect("ready")
        program.send("start")
        return cls(program)

    @classmethod
    def of_cli(cls, request: Request, launch: Launch, directory: Path) -> Scheduler:
        # Schedulers share a firing only if their command is the same.
        script, crontab = directory / "work.sh", directory / f"{uuid.uuid4()}.crontab"
        if not script.exists():
            script.write_text(f'exec < "$ENDINGS"{_USER_CODE}')
        fields = request.fields()
        schedule, catch_up = fields.pop("once"), fields.pop("catch_up")
        command = shlex.join([EXECUTABLE, "run", *_flags(fields), request.name, "--", "sh", str(script)])
        crontab.write_text(f"{schedule} {command}\n")
        # A run does not inherit its scheduler's input.
        with_input = ["sh", "-c", 'ENDINGS=/proc/$$/fd/0 exec "$@"', "sh"]
        # Scenarios share their store, so each job has a crontab of its own.
        flags = [f"--name={uuid.uuid5(uuid.NAMESPACE_OID, request.name)}", f"--catch-up={catch_up}"]
        return cls(launch([*with_input, EXECUTABLE, "cron", *flags, str(crontab)]))

    def outcome(self) -> str:
        """Waits until user code runs or the scheduler ends."""
        event = self._program.receive()
        return "invalid" if event == "exited" and self._program.process.returncode == 78 else describe(event)

    def await_run(self) -> Attempt:
        self._program.expect("held")
        return self.attempt()

    def end(self, ending: Ending = "succeed") -> None:
        """Tells the user code to end, without waiting for it."""
        self._program.send(ending)

    def stop(self) -> str:
        """Sends SIGTERM. Returns `exited`, or `held` if a further run has begun."""
        self._program.process.terminate()
        return self.outcome()

    def stop_when_idle(self) -> str:
        """Like `stop`, after the time in which a run that is due would begin."""
        time.sleep(3)
        return self._program.poll() or self.stop()


class HttpCall:
    def __init__(self, request: Request, serve: Callable[..., Server]) -> None:
        self._request, self._fields = request, request.fields()
        flags = [f"--{key}={self._fields.pop(key)}" for key in ("store", "timeout") if key in self._fields]
        self._server = serve(*flags)
        self._hints = ""
        self._is_repeating = request.options.get("repeating", False)
        if request.kind == "job":
            # Otherwise all clients are one host, whose failure delays each of them.
            self._fields["holder"] = uuid.uuid4().hex

    def start(self) -> None:
        by_kind: dict[Kind, dict[str, object]] = {"lock": {"wait": "24h"}, "job": {"job": True}}
        defaults = by_kind.get(self._request.kind, {})
        self._call = self._server.send("POST", api.path(self._request.name), defaults | self._fields)

    def outcome(self) -> str:
        response = until(self._response_to_acquire)
        self._grant = response.json
        return "held" if response.status == 201 else self._problem(response.json)

    def end(self, ending: Ending = "succeed") -> str:
        is_job = self._request.kind in ("job", "once")
        if ending == "await_loss":
            response = until(lambda: (renewal := api.renew(self._server, self._grant)).status != 200 and renewal)
        # A job also releases after a loss, to say that it has stopped.
        if ending != "await_loss" or is_job:
            result = {"succeeded": True} if ending == "succeed" else {"succeeded": False, "error": FAILURE}
            response = until(lambda: self._final(api.release(self._server, self._grant, result if is_job else None)))
        if self._is_repeating and ending == "fail":
            self.start()
            return self.outcome()
        return "released" if response.status == 204 else self._problem(response.json)

    def end_frozen(self, ending: Ending, store: str, meanwhile: Callable[[], object]) -> str:
        meanwhile()
        return self.end(ending)

    def attempt(self) -> Attempt:
        start = datetime.fromisoformat(self._grant["period_start"])
        return Attempt(self._grant["attempt"], int(start.timestamp()))

    def renew(self) -> None:
        api.expect(api.renew(self._server, self._grant), 200)

    def crash(self) -> None:
        """The client neither renews nor releases."""

    def messages(self) -> str:
        return str(self._server.stderr()) + self._hints

    def _final(self, response: Response) -> Response | None:
        """Returns `None` if the client repeats the request."""
        return None if self._is_repeating and response.status == 503 else response

    def _response_to_acquire(self) -> Response | None:
        if not (response := self._final(self._call.response())):
            self.start()
        return response

    def _problem(self, problem: dict[str, Any]) -> str:
        self._hints += f"{problem['hint']}\n" if problem["hint"] else ""
        if problem["reason"] in ("done", "paused", "gave_up"):
            return str(problem["reason"])
        if problem["reason"] and self._request.kind in ("job", "once"):
            return "skipped"
        return describe_error(problem["code"], problem["reason"] or problem["detail"])
