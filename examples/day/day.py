#!/usr/bin/env python3
"""Simulates a day of five hosts that share jobs through `leasehold`, in about a minute.

    sudo examples/day/day.py [path of leasehold]

It creates hosts with skewed clocks, kills one, partitions one and hangs a job. It then compares `leasehold history`
with the expected runs and with the journal that the jobs wrote. See README.md.
"""

import json
import signal
import sys
import time
from datetime import datetime, timedelta, timezone
from pathlib import Path

# Keep bytecode caches out of the source tree.
sys.dont_write_bytecode = True

from checker import Checker
from hosts import HERE, Host, Missing, Network, start_postgres, start_redis, until

# Each host's clock offset, in seconds.
AHEAD = {"web-1": 0, "web-2": 1, "web-3": 2, "web-4": -1, "web-5": -2}
# The TTL in config.toml, and the extra time allowed until the next host starts a job.
TTL, TAKEOVER_SLACK = 4, 2


class Day:
    """The events of the day."""

    def __init__(self, network):
        self.network = network
        self.checker = Checker(network, max(AHEAD.values()) - min(AHEAD.values()))
        # The offset of simulated time from this machine's clock.
        self.shift = 0
        start_redis(network)
        self.payments = self.try_setup("a store for payments", lambda: start_postgres(network))
        self.try_setup("simulated hours and clock skew", network.build_clock)
        self.web = [Host(network, name, ahead) for name, ahead in AHEAD.items()]
        print(f"five hosts are up: {' '.join(AHEAD)}", flush=True)
        for host in self.web:
            (host.etc / "leasehold/config.toml").write_text((HERE / "config.toml").read_text())
        for name in ["report:daily", *(["payment:settle"] if self.payments else [])]:
            # Exit code 1 means that the lock is free.
            until(f"the store of {name} responds", lambda: self.on(self.web[0], f"leasehold status {name}").wait() == 1)

    def try_setup(self, what, make):
        """Sets up an optional feature, or reports that it is omitted."""
        try:
            make()
        except Missing as missing:
            print(f"omitted    {what}: it needs {missing}")
            return False
        return True

    # -- commands on hosts

    def on(self, host, line):
        """Starts a shell command on a host."""
        return host.start(line, self.shift + host.ahead)

    def run_and_show(self, host, line):
        """Runs a shell command on a host, prints its output and returns its stdout."""
        process = self.on(host, line)
        output, stderr = process.communicate()
        show(f"{host.name}# {line}", output + stderr)
        return output

    def status(self, host, name):
        """Returns a lock's `status --json`."""
        output, _ = self.on(host, f"leasehold status {name} --json").communicate()
        return json.loads(output) if output else {"state": "unknown", "holders": []}

    def held_by(self, host, name):
        """Waits until a host holds a lock, and returns its status."""

        def query():
            status = self.status(self.web[0], name)
            return status if [holder["host"] for holder in status["holders"]] == [host.name] else None

        return until(f"{host.name} holds {name}", query)

    # -- the clock

    def advance_to(self, hour, text, by=min):
        """Advances all clocks until the slowest (with `by=max`, the fastest) shows this hour."""
        tomorrow = datetime.now(timezone.utc).date() + timedelta(days=1)
        hour_at = datetime.fromisoformat(f"{tomorrow}T{hour}+00:00").timestamp()
        if self.network.clock:
            self.shift = hour_at - time.time() - by(AHEAD.values())
        print(f"\n{hour}  {text}", flush=True)
        return hour_at

    def cron(self, hour, text):
        """Starts each host's crontab entries when its own clock reaches this hour."""
        at = self.advance_to(hour, text, by=max)
        lines = [line.split(maxsplit=5) for line in (HERE / "crontab").read_text().splitlines() if line[:1].isdigit()]
        lines = [line for minute, of_hour, _, _, _, line in lines if f"{of_hour:0>2}:{minute:0>2}" == hour]
        lines = [line for line in lines if self.payments or "payment:" not in line]
        started = []
        for host in sorted(self.web, key=lambda host: -host.ahead):
            if self.network.clock:
                time.sleep(max(0, at - self.shift - host.ahead - time.time()))
            started += [(host, line, self.on(host, line)) for line in lines]
        return started

    # -- the day

    def night(self):
        """02:00: five hosts have the same crontab, and each job runs once."""
        started = self.cron("02:00", "cron starts the same jobs on all hosts, whose clocks differ by up to 4 s")
        for host, line, process in started:
            output = "".join(process.communicate())
            if process.returncode or output:
                self.checker.fail(f"{host.name}: {line} exited with {process.returncode} and printed {output!r}")
        for name in dict.fromkeys(line.split()[2] for _, line, _ in started):
            host = self.checker.began(name).host
            print(f"       {name} ran on {host}; the others skipped it silently")
            self.checker.expect_run(name, host, "ok", skipped=[other for other in AHEAD if other != host])

    def early(self):
        """04:00: a host dies in the middle of its job, and another does the work."""
        name = "import:orders"
        started = self.cron("04:00", f"{name} must run once; later hosts wait for the holder")
        running = {host.name: process for host, _, process in started}
        victim = self.network.hosts[self.checker.began(name).host]
        others = [host for host in self.web if host is not victim]
        victim.power_off()
        dead = self.checker.now()
        # It cannot record its outcome. The hosts that waited for it record the run.
        self.checker.expect_run(name, victim.name, "unknown")
        print(f"       {victim.name} lost power while running it")
        successor = self.checker.began(name, 2)
        took = successor.began - dead
        print(f"       {successor.host} started {took:.1f} s later; the TTL is {TTL} s")
        if took > TTL + TAKEOVER_SLACK:
            self.checker.fail(f"{name}: the takeover took {took:.1f} s")
        for host in others:
            running[host.name].wait()
        skipped = [host.name for host in others if host.name != successor.host]
        self.checker.expect_run(name, successor.host, "ok", skipped=skipped)
        victim.power_on()

    def morning(self):
        """09:00: a host is cut off, and its command is dead before another host starts it."""
        name, cut_off, successor = "sync:stock", self.web[0], self.web[3]
        self.advance_to("09:00", f"{cut_off.name} runs {name} and loses its network; {successor.name} waits")
        first = self.on(cut_off, f"leasehold run {name} -- job 60 ignore-term")
        self.held_by(cut_off, name)
        second = self.on(successor, f"leasehold run {name} --wait 1m -- job 1")
        until("the second run waits", lambda: self.status(successor, name)["waiters"])
        time.sleep(1)
        cut_off.set_link("down")
        old, new = self.checker.began(name), self.checker.began(name, 2)
        lived = new.began - self.checker.entries(name)[0].last
        print(f"       the command on {cut_off.name} was dead {lived:.1f} s before {successor.name} started it")
        second.wait()
        first.wait()
        cut_off.set_link("up")
        show(f"{cut_off.name} exited with {first.returncode}", first.stderr.read())
        if first.returncode != 79:
            self.checker.fail(f"{name}: the run that was cut off exited with {first.returncode}, expected 79")
        # It could not record its outcome. The host that waited for it records the run.
        self.checker.expect_run(name, old.host, "unknown")
        self.checker.expect_run(name, new.host, "ok")

    def noon(self):
        """11:00: a job hangs, and an operator intervenes."""
        name, line = "backup:db", "leasehold run backup:db -- job 1"
        good, hung, third, operator = self.web[1], self.web[3], self.web[2], self.web[4]
        self.advance_to("11:00", f"{name} succeeds on {good.name}, and then hangs on {hung.name}")
        self.on(good, line).wait()
        self.checker.expect_run(name, good.name, "ok")
        hanging = self.on(hung, "leasehold run backup:db -- job 600")
        self.held_by(hung, name)
        skips = 0
        while True:
            output, warning = self.on(third, line).communicate()
            skips += 1
            if warning:
                break
            time.sleep(1)
        show(f"{third.name} skipped {skips} times; the last skip printed a warning for cron to mail", output + warning)
        if "overdue" not in warning or hung.name not in warning:
            self.checker.fail(f"{name}: the warning does not say that it is overdue on {hung.name}")
        print(f"       an operator investigates on {operator.name}")
        token = self.held_by(hung, name)["token"]
        for query in ["leasehold list", f"leasehold status {name}"]:
            if hung.name not in self.run_and_show(operator, query):
                self.checker.fail(f"`{query}` does not name {hung.name}")
        self.run_and_show(operator, "leasehold pause 'backup:*' --for 1h --note 'the disk is full'")
        self.run_and_show(operator, f"leasehold break {name} --token {token} --yes --note 'hangs on a full disk'")
        hanging.wait()
        show(f"{hung.name} exited with {hanging.returncode}", hanging.stderr.read())
        self.checker.expect_run(name, hung.name, "broken", skipped=[third.name] * skips)
        self.on(third, line).wait()
        if len(self.checker.entries(name)) != 2:
            self.checker.fail(f"{name} ran although it was paused")
        self.run_and_show(operator, "leasehold resume 'backup:*'")
        self.on(third, line).wait()
        self.checker.expect_run(name, third.name, "ok")

    def afternoon(self):
        """15:00: one leads, two stand by, and leadership changes twice."""
        name = "indexer"
        self.advance_to("15:00", f"three hosts start {name}: one leads, two stand by")
        leaders = {host.name: self.on(host, f"leasehold lead {name} -- job 600") for host in self.web[:3]}
        first = self.checker.began(name)
        until("two stand by", lambda: len(self.status(self.web[4], name)["waiters"]) == 2)
        print(f"       {first.host} leads; it is asked to step down")
        time.sleep(1)
        self.send("USR1", self.status(self.web[4], name)["holders"][0])
        second = self.checker.began(name, 2)
        print(f"       {second.host} leads {second.began - self.checker.entries(name)[0].last:.1f} s later")
        self.checker.expect_run(name, first.host, "resigned")
        self.run_and_show(self.web[4], "leasehold list")
        time.sleep(1)
        dead = self.checker.now()
        self.network.hosts[second.host].power_off()
        third = self.checker.began(name, 3)
        print(f"       {second.host} loses power, and {third.host} leads {third.began - dead:.1f} s later")
        self.checker.expect_run(name, second.host, "unknown")
        # Stop the standby first, or it would become the leader.
        status = self.status(self.web[4], name)
        for entry in status["waiters"] + status["holders"]:
            self.send("TERM", entry)
            leaders[entry["host"]].wait()
        self.checker.expect_run(name, third.host, "failed")

    def send(self, what, entry):
        """Sends a signal to the process of a `status` entry, on its host."""
        pid = entry["id"].split("/")[1]
        self.network.hosts[entry["host"]].run("sh", "-c", f"kill -{what} {pid}")

    def evening(self):
        """Compares `history` with the expected runs."""
        self.advance_to("23:00", "`leasehold history` for each lock")
        for name in self.checker.names():
            self.run_and_show(self.web[4], f"leasehold history {name}")
            history, _ = self.on(self.web[4], f"leasehold history {name} --json").communicate()
            self.checker.compare(name, [json.loads(line) for line in history.splitlines()])
        return self.checker.problems


def show(title, text):
    """Prints a command's output under a title."""
    print(f"       {title}")
    for line in text.splitlines():
        print(f"       | {line}".rstrip())


def main():
    """Runs the day and always cleans up."""
    built = [HERE / "../../target" / kind / "leasehold" for kind in ["release", "debug"]]
    program = next((path for path in [*map(Path, sys.argv[1:]), *built] if path.exists()), None)
    if program is None:
        sys.exit("leasehold is not built: run `cargo build`")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    start, network = time.monotonic(), None
    try:
        network = Network(program.resolve())
        day = Day(network)
        for hour in [day.night, day.early, day.morning, day.noon, day.afternoon]:
            hour()
        problems = day.evening()
    except Missing as missing:
        print(f"cannot run: it needs {missing}")
        sys.exit(2)
    except TimeoutError as late:
        problems = [str(late)]
    except KeyboardInterrupt:
        sys.exit("interrupted")
    finally:
        for name in [signal.SIGINT, signal.SIGTERM]:
            signal.signal(name, signal.SIG_IGN)
        if network:
            network.end()
    for problem in problems:
        print(f"MISMATCH   {problem}")
    verdict = "DOES NOT match" if problems else "matches"
    print(f"\nthe history {verdict} the journal, after {time.monotonic() - start:.0f} s")
    sys.exit(1 if problems else 0)


if __name__ == "__main__":
    main()
