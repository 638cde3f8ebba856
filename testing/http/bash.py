"""The shell into which the tests of the manual type a reader's commands."""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from support import Processes

EXECUTABLE = Path(os.environ["LEASEHOLD_TEST_EXECUTABLE"])


class Bash:
    """One `bash` in the test's directory, which finds `leasehold` and the tests' Python."""

    def __init__(self, processes: Processes, output: int, variables: Mapping[str, str], *options: str) -> None:
        """`output` is the descriptor to which the shell and its commands write."""
        path = os.pathsep.join([str(EXECUTABLE.parent), str(Path(sys.executable).parent), os.environ["PATH"]])
        self.process = subprocess.Popen(
            ["bash", *options],
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=output,
            cwd=processes.directory,
            env={**processes.environment, "PATH": path, **variables},
            text=True,
            start_new_session=True,
        )

    def enter(self, commands: str, *, before: str = ":", after: str) -> None:
        """Starts commands that have no input. The command `after` lets the test see that they have ended."""
        print(f"{before}; {{\n{commands}\n}} < /dev/null; {after}", file=self.process.stdin, flush=True)

    def close(self) -> None:
        """Ends the shell, and whatever it has started in the background."""
        with self.process, contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
