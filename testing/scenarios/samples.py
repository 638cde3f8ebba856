"""Turns the first sample of each language, from the README or its guide, into a program that a test can steer.

A program prints `ready`, and runs its sample for each line that it reads. The block prints its usual message, and lasts
until the next line. The program then prints `left`. SIGUSR1 makes Rust, Python and Node.js print `stalled`, and block
the waiting thread or its event loop for 3 s.
"""

import re
import sys
import textwrap
from pathlib import Path

from guide import adapt, blocks
from programs import HARNESS, compile_java

ROOT = Path(__file__).parents[2]
LOCK = "order:10017"
MESSAGE = "shipping with fencing token "
# A request ends with its wait or after 2 s, whichever is later, however long the client's timeout is. A sample's wait
# of a few seconds would therefore make it fail if the store stalls for 2 s.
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
%s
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


def _sample(page: str, language: str, wait: str) -> str:
    """Returns a page's first sample with the test's wait. `wait` is the text of the sample's own, in seconds."""
    sample = blocks(language, page=ROOT / page)[0]
    return str(adapt(sample, {wait: re.sub(r"\d+", str(_WAIT_SECONDS), wait)}))


def _rust() -> list[str]:
    """The harness has a copy, because a build here would take minutes."""
    sample = _sample("docs/guide/library.md", "rust", "from_secs(5)")
    [statement] = re.findall(r"^    client\n.*\.await\n", sample, re.DOTALL | re.MULTILINE)
    copy = ROOT / "testing/harness/src/commands/readme_sample.rs"
    assert statement in copy.read_text(), f"copy the guide's sample to {copy}, with a wait of {_WAIT_SECONDS} s"
    assert f'"{LOCK}"' in statement
    return [HARNESS, "readme-sample"]


def _python(*, is_async: bool) -> list[str]:
    changes = {"order:17": LOCK, "lease.token)": "lease.token); input()"}
    sample = adapt(_sample("README.md", "python", '"5s"'), changes)
    definition, call = ("async def", "asyncio.run(sample())") if is_async else ("def", "sample()")
    if is_async:
        sample = adapt(sample, {"leasehold.connect()": "await leasehold.aio.connect()", "\nwith": "\nasync with"})
    program = _PYTHON.format(definition=definition, sample=textwrap.indent(sample, "    "), call=call)
    return [sys.executable, "-u", "-c", program]


def _java(directory: Path) -> list[str]:
    changes = {"order:17": LOCK, '"shipping"': f'"{MESSAGE}" + lease.token()', "Thread.sleep(5000)": "input.readLine()"}
    sample = adapt(_sample("docs/guide/java.md", "java", "ofSeconds(10)"), changes)
    [(imports, connect, call)] = re.findall(r"(.*)public class.*?(try \(.*?\{)(.*\}\);)", sample, re.DOTALL)
    source = directory / "Sample.java"
    source.write_text(_JAVA % (imports, connect, call))
    return compile_java(source, directory)


def _node() -> list[str]:
    package = (ROOT / "bindings/node/dist/index.mjs").as_uri()
    changes = {'"leasehold"': f'"{package}"', "order:17": LOCK, "sleep(3000)": "lines.next()"}
    connect, call = adapt(_sample("docs/guide/node.md", "js", '"5s"'), changes).split("\nawait ", 1)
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
