"""Turns the README's samples into programs that a test can steer.

A program prints `ready`, and runs its sample for each line that it reads. The block prints its usual message, and lasts
until the next line. The program then prints `left`. SIGUSR1 makes Rust, Python and Node.js print `stalled`, and block
the waiting thread or its event loop for 3 s.
"""

import re
import sys
import textwrap
from pathlib import Path

from guide import adapt, block
from programs import HARNESS, compile_java

ROOT = Path(__file__).parents[2]
LOCK = "order:10017"
MESSAGE = "shipping with fencing token "
# A request ends with its wait or after 2 s, whichever is later, however long the client's timeout is. The README's wait
# of 5 s would therefore make a sample fail if the store stalls for 2 s.
_WAIT_SECONDS = 60

_PYTHON = """
import asyncio, signal, time, leasehold
signal.signal(signal.SIGUSR1, lambda *_: (print("stalled"), time.sleep(3)))
{definition} sample():
{sample}
print("ready")
while input():
    {call}
    print("left")
"""

_JAVA = """
import io.leasehold.*;
import java.time.Duration;

class Sample {
    public static void main(String[] arguments) throws Exception {
        var input = new java.io.BufferedReader(new java.io.InputStreamReader(System.in));
        %s
        System.out.println("ready");
        while (input.readLine() != null) {
            %s
            System.out.println("left");
        }
    }
}
"""

_NODE = """
import { createInterface } from "node:readline";
%s
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
process.on("SIGUSR1", () => {
  console.log("stalled");
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3000);
});
console.log("ready");
while (!(await lines.next()).done) {
  await %s
  console.log("left");
}
"""


def _sample(language: str, wait: str) -> str:
    """Returns a sample with the test's wait. `wait` is how the language writes a number of seconds."""
    sample = block(language, containing="shipping", page=ROOT / "README.md")
    return str(adapt(sample, {wait.format(5): wait.format(_WAIT_SECONDS)}))


def _rust() -> list[str]:
    """The harness has a copy, because a build here would take minutes."""
    sample = _sample("rust", "from_secs({})")
    [statement] = re.findall(r"^    client\n.*\.await\n", sample, re.DOTALL | re.MULTILINE)
    copy = ROOT / "testing/harness/src/commands/readme_sample.rs"
    assert statement in copy.read_text(), f"copy the README's sample to {copy}, with a wait of {_WAIT_SECONDS} s"
    assert f'"{LOCK}"' in statement
    return [HARNESS, "readme-sample"]


def _python(*, is_async: bool) -> list[str]:
    sample = adapt(_sample("python", '"{}s"'), {"order:17": LOCK, "lease.token)": "lease.token); input()"})
    definition, call = ("async def", "asyncio.run(sample())") if is_async else ("def", "sample()")
    if is_async:
        sample = adapt(sample, {"leasehold.connect()": "await leasehold.aio.connect()", "\nwith": "\nasync with"})
    program = _PYTHON.format(definition=definition, sample=textwrap.indent(sample, "    "), call=call)
    return [sys.executable, "-u", "-c", program]


def _java(directory: Path) -> list[str]:
    changes = {"order:17": LOCK, "lease.token());": "lease.token()); input.readLine();"}
    connect, rest = adapt(_sample("java", "ofSeconds({})"), changes).split("\n", 1)
    source = directory / "Sample.java"
    source.write_text(_JAVA % (connect, rest))
    return compile_java(source, directory)


def _node() -> list[str]:
    package = (ROOT / "bindings/node/dist/index.mjs").as_uri()
    changes = {'"leasehold"': f'"{package}"', "order:17": LOCK, "lease.token);": "lease.token); await lines.next();"}
    connect, call = adapt(_sample("js", '"{}s"'), changes).split("\nawait ", 1)
    return ["node", "--input-type=module", "--eval", _NODE % (connect, call)]


def build(directory: Path) -> dict[str, list[str]]:
    """Returns the command of each program."""
    return {
        "rust": _rust(),
        "python": _python(is_async=False),
        "asyncio": _python(is_async=True),
        "java": _java(directory),
        "node": _node(),
    }
