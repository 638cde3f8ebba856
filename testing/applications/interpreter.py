"""A framework's interpreter, as a child process. README.md describes its protocol."""

import json
import re
import select
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

HANG_SECONDS = 100
"""No program comes near this. The waits of its calls and locks are longer."""


@dataclass(frozen=True)
class Outcome:
    response: str | None
    """A description of the value that the caller got. A job that is skipped has none."""
    error: str | None
    events: list[str]

    @property
    def receipt(self) -> str | None:
        found = re.search(r"[0-9a-f]+-r\d+-c\d+", self.response or "")
        return found[0] if found else None


def kind_of(error: str | None) -> str | None:
    """Returns the part of an error that two runs must share: its class, and whether the program has planned it."""
    if error is None:
        return None
    return error.split()[0] + (" (planned)" if "planned failure" in error else "")


class Interpreter:
    def __init__(self, command: Sequence[str], errors: Path) -> None:
        self._command = command
        self._errors = errors
        self._process: subprocess.Popen[str] | None = None
        self.log: list[str] = []
        """Leasehold's warnings and errors since the process started, as `LEVEL text`."""

    def run(self, request: dict[str, Any], hang_seconds: float = HANG_SECONDS) -> list[Outcome]:
        """Runs the callers of a request at once."""
        process = self._process or self._start()
        assert process.stdin and process.stdout
        defaults = {"plain": False, "strict": False, "options": {}}
        print(json.dumps(defaults | request), file=process.stdin, flush=True)
        is_ready, _, _ = select.select([process.stdout], [], [], hang_seconds)
        line = process.stdout.readline() if is_ready else ""
        if not line:
            self.stop()
            raise AssertionError(
                f"the program {'crashed' if is_ready else 'hangs'}:\n{self._errors.read_text()[-3000:]}"
            )
        reply = json.loads(line)
        self.log += reply["log"]
        return [Outcome(caller.get("response"), caller.get("error"), caller["events"]) for caller in reply["callers"]]

    def _start(self) -> subprocess.Popen[str]:
        self.log.clear()
        with self._errors.open("w") as errors:
            pipe = subprocess.PIPE
            self._process = subprocess.Popen(self._command, stdin=pipe, stdout=pipe, stderr=errors, text=True)
        return self._process

    def stop(self) -> None:
        if self._process:
            with self._process:
                self._process.kill()
        self._process = None
