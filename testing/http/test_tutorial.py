"""Runs the tutorial and the set-up of the crontab guide as a reader does: block by block, in one shell."""

import re
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote, urlsplit

import pytest
from bash import Bash
from guide import DIRECTORY, adapt
from proxies import reserved_port
from stores import own_store, url_of
from support import TIMEOUT, Processes, until

SIMULATION, REAL_SET_UP = (DIRECTORY.parent / "tutorial.md").read_text().split("\n## On real servers\n")
CRONTAB_CHECK, CRONTAB_SET_UP = (DIRECTORY / "cron.md").read_text().split("\n## Connect each host to Redis\n")
ANY_PORT = {"leasehold serve": "leasehold serve --listen 127.0.0.1:0"}
LOCAL_DAYS = {"--once daily": "--once daily --tz local"}
DONE = "[end of block]"


class Terminal:
    """A shell that exits when a command fails. Its output goes to a file."""

    def __init__(self, processes: Processes) -> None:
        self.log = processes.directory / "terminal.log"
        self.block_start = 0
        # A zone in which it is about noon, so that the day does not change during the test.
        zone = f"Etc/GMT{time.gmtime().tm_hour - 12:+}"
        with self.log.open("a") as log:
            self.bash = Bash(processes, log.fileno(), {"TZ": zone}, "-e")

    def output(self) -> str:
        """Returns the output since the last block began."""
        assert self.bash.process.poll() is None, "a command failed"
        return self.log.read_bytes()[self.block_start :].decode(errors="replace")

    def run(self, block: str) -> None:
        self.block_start = self.log.stat().st_size
        self.bash.enter(block, after=f"echo '{DONE}'")
        until(lambda: DONE in self.output())

    def expect(self, lines: str) -> None:
        """Waits for the lines, in any order. `...` matches any text, and columns may have any width."""
        for line in lines.splitlines():
            pattern = " ".join(map(re.escape, line.split())).replace(re.escape("..."), ".*")
            print("waiting for:", line)
            until(lambda pattern=pattern: re.search(pattern, re.sub(" +", " ", self.output())))

    def attempts(self) -> list[str]:
        """Returns the attempt number of every start of the report."""
        return re.findall(r"starts attempt (\d+)", self.log.read_text())


@pytest.fixture
def terminal(processes: Processes) -> Iterator[Terminal]:
    terminal = Terminal(processes)
    yield terminal
    terminal.bash.close()
    # pytest shows this with a failure.
    print(terminal.log.read_text())


def blocks(text: str) -> list[tuple[str, str]]:
    """Returns the language and the text of each code block."""
    return re.findall(r"^```(\w+)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)


def simulation_block(containing: str) -> str:
    [found] = [text for _, text in blocks(SIMULATION) if containing in text]
    return found


@pytest.fixture
def chat_port() -> Iterator[int]:
    with reserved_port() as port:
        yield port


def run_as_administrator(port: int, sql: str) -> None:
    """The harness's PostgreSQL admits its superuser only on its Unix socket."""
    [directory] = set(re.findall(rf" (/.*)/\.s\.PGSQL\.{port}$", Path("/proc/net/unix").read_text(), re.MULTILINE))
    psql = ["psql", "--no-psqlrc", "--set=ON_ERROR_STOP=1", f"--host={directory}", f"--port={port}"]
    subprocess.run([*psql, "postgres", "postgres"], input=sql, text=True, check=True, timeout=TIMEOUT)


def test_three_hosts_on_one_machine(terminal: Terminal, chat_port: int) -> None:
    for language, text in blocks(adapt(SIMULATION, ANY_PORT | LOCAL_DAYS)):
        if language == "sh":
            terminal.run(text.replace("7071", str(chat_port)))
        else:
            terminal.expect(text)
    # The first run, the host that dies, the takeover, the failure and the recovery.
    assert terminal.attempts() == ["1", "1", "2", "1", "1"]


def start_chat(terminal: Terminal, port: int) -> None:
    chat, _ = adapt(simulation_block("chat.py"), {"7071": port}).split("leasehold serve")
    terminal.run(chat)


def settings_of(unit: str) -> dict[str, str]:
    return dict(line.split("=", 1) for line in unit.splitlines() if "=" in line)


def test_the_line_for_real_servers(terminal: Terminal, tmp_path: Path) -> None:
    """The test stands in for cron and the user `app`."""
    postgres = urlsplit(url_of("postgres"))
    changes = {
        "/etc/leasehold": tmp_path / "etc",
        "@db-1": f"@{postgres.hostname}:{postgres.port}",
        "sudo -u app ": "",
        "-o app ": "",
        "-- /opt/app/report.sh": "--ttl 6s -- sh report.sh",
    }
    sql, connect, crontab = (text for _, text in blocks(adapt(REAL_SET_UP, changes)))
    terminal.run(simulation_block("cat > report.sh"))
    run_as_administrator(postgres.port, sql)
    terminal.run(connect)

    _, store, scope, line = crontab.splitlines()
    command = line.removeprefix("0 2 * * *")
    terminal.run(f"export '{store}' '{scope}'")
    terminal.run(f"{command} web-1 600 & web1=$!")
    terminal.expect("web-1 starts attempt 1")
    terminal.run(f"{command} web-2 0 & web2=$!; {command} web-3 0 & web3=$!")
    terminal.run(simulation_block("kill -STOP") + "wait $web2; wait $web3")
    terminal.expect("has sent the report")
    assert terminal.attempts() == ["1", "2"]


@pytest.fixture
def own_redis() -> Iterator[str]:
    """The crontab guide uses no namespace, so it would see the jobs of other tests in a shared store."""
    with own_store("redis") as url:
        yield url


def test_a_crontab_on_three_hosts(own_redis: str, terminal: Terminal, chat_port: int, tmp_path: Path) -> None:
    """The test stands in for systemd and the user `app`."""
    redis = urlsplit(own_redis)
    changes = {
        **ANY_PORT,
        "/etc/": f"{tmp_path}/",
        "redis-1:6379": f"{redis.username}@{redis.hostname}:{redis.port}",
        "your-redis-password": unquote(redis.password),
        "https://hooks.slack.com": f"http://127.0.0.1:{chat_port}",
        "/usr/bin/": "",
        "sudo -u app ": "",
        "-o app ": "",
    }
    samples = (text for _, text in blocks(adapt(CRONTAB_SET_UP, changes)))
    connect, scheduler_unit, list_and_trigger, shown, secret, alerts_unit, fail, retire = samples
    [(_, session)] = blocks(CRONTAB_CHECK)
    crontab, _ = session.removeprefix("$ cat crontab\n").split("$ leasehold")
    (tmp_path / "crontab.app").write_text(crontab + "0 0 1 1 *  exit 3\n")

    terminal.run(f"export LEASEHOLD_CONFIG={tmp_path}/leasehold/config.toml\n{connect}")
    for _ in range(3):
        terminal.run(settings_of(scheduler_unit)["ExecStart"] + " &")
        terminal.expect("scheduling 3 jobs")
    terminal.run('until [ "$(leasehold jobs --json | wc -l)" = 3 ]; do sleep 0.1; done')
    terminal.run(list_and_trigger)
    terminal.expect(re.sub(r"\d{4}-\d\d-\d\d|web-1|25h59m", "...", shown))

    start_chat(terminal, chat_port)
    alerts = settings_of(alerts_unit)
    terminal.run(secret)
    for _ in range(2):
        terminal.run(f"env $(cat {alerts['EnvironmentFile']}) {alerts['ExecStart']} &")
        terminal.expect("listening on")

    # A line needs no comment to raise an alert.
    terminal.run(f"leasehold trigger $(leasehold jobs | grep '0 0 1 1' | cut -d ' ' -f 1)\n{fail}")
    terminal.expect("chat: job app:... has failed on ...: exit 3\nchat: job alert-test has failed on ...: exit 1")
    terminal.run(retire)
    terminal.expect("retired alert-test\nchat: job alert-test was retired")
    printed = terminal.log.read_text()
    assert (len(re.findall("^report for", printed, re.MULTILINE)), printed.count("chat: ")) == (1, 3)
