"""Starts schedulers whose lines fire only when a test wants them to."""

import signal
import subprocess
from pathlib import Path

from support import TIMEOUT, Processes, until

# Once in four years.
RARELY = "0 2 29 2 *"


def start_scheduler(
    processes: Processes, crontab: Path, text: str, *flags: str, store: str | None = None
) -> subprocess.Popen[str]:
    """Returns once the scheduler has loaded its file, which has `text` in UTC."""
    crontab.parent.mkdir(parents=True, exist_ok=True)
    crontab.write_text(f"CRON_TZ=UTC\n{text}\n")
    log = crontab.with_name(f"{crontab.name}-{len(list(crontab.parent.glob('*.log')))}.log")
    with log.open("w") as stderr:
        scheduler: subprocess.Popen[str] = processes.start("cron", crontab, *flags, store=store, stderr=stderr)
    until(lambda: "scheduling " in log.read_text() or scheduler.poll() is not None)
    assert scheduler.poll() is None, log.read_text()
    return scheduler


def stop_scheduler(scheduler: subprocess.Popen[str]) -> None:
    scheduler.send_signal(signal.SIGTERM)
    assert scheduler.wait(TIMEOUT) == 0


def rare_line(name: str) -> str:
    return f"# leasehold: {name}\n{RARELY} true"
