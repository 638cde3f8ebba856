#!/usr/bin/env python3
"""A day in the life of five hosts that share their jobs by `leasehold`, in a minute.

    sudo examples/day/day.py [path of leasehold]

It makes the hosts, lets their clocks differ, kills one, cuts one off, hangs a job; and in the end holds what `leasehold
history` tells against what was done, and against the journal that all jobs wrote. README.md says more.
"""

import json
import signal
import sys
import time
from datetime import datetime, timedelta, timezone
from pathlib import Path

# Nothing is to be left behind, beside this file neither.
sys.dont_write_bytecode = True

from stage import HERE, Host, Missing, Stage, start_postgres, start_redis, until
from story import Story

# By how many seconds the clock of each host is ahead.
AHEAD = {"web-1": 0, "web-2": 1, "web-3": 2, "web-4": -1, "web-5": -2}
# The ttl of the configuration file, and what may pass beyond it until the next host has started a job.
TTL, SOON = 4, 2


class Day:
    """What happens, hour by hour."""

    def __init__(self, stage):
        self.stage = stage
        self.story = Story(stage, max(AHEAD.values()) - min(AHEAD.values()))
        # What the right clock of the day is ahead of this machine's.
        self.shift = 0
        start_redis(stage)
        self.payments = self.has("a store for payments", lambda: start_postgres(stage))
        self.has("hours, and clocks that differ", stage.build_clock)
        self.web = [Host(stage, name, ahead) for name, ahead in AHEAD.items()]
        print(f"five hosts are up: {' '.join(AHEAD)}", flush=True)
        for host in self.web:
            (host.etc / "leasehold/config.toml").write_text((HERE / "config.toml").read_text())
        for name in ["report:daily", *(["payment:settle"] if self.payments else [])]:
            # 1: it is free.
            until(f"the store of {name} answers", lambda: self.on(self.web[0], f"leasehold status {name}").wait() == 1)

    def has(self, what, make):
        """Makes what the day can do without, and says so if it has to."""
        try:
            make()
        except Missing as missing:
            print(f"LEFT OUT   {what}: it needs {missing}")
            return False
        return True

    # -- what the script does on hosts

    def on(self, host, line):
        """Starts a line for the shell on a host."""
        return host.start(line, self.shift + host.ahead)

    def ask(self, host, line):
        """Runs a line on a host, shows what it says, and gives that."""
        process = self.on(host, line)
        said, complaints = process.communicate()
        show(f"{host.name}# {line}", said + complaints)
        return said

    def status(self, host, name):
        """What `status` tells of a lock."""
        said, _ = self.on(host, f"leasehold status {name} --json").communicate()
        return json.loads(said) if said else {"state": "unknown", "holders": []}

    def held_by(self, host, name):
        """Waits until a host holds a lock, and gives what `status` tells then."""

        def look():
            status = self.status(self.web[0], name)
            return status if [holder["host"] for holder in status["holders"]] == [host.name] else None

        return until(f"{host.name} holds {name}", look)

    # -- the clock

    def it_is(self, hour, text, by=min):
        """Puts the clocks of all hosts forward, to this hour by that which is behind all others."""
        tomorrow = datetime.now(timezone.utc).date() + timedelta(days=1)
        hour_at = datetime.fromisoformat(f"{tomorrow}T{hour}+00:00").timestamp()
        if self.stage.clock:
            self.shift = hour_at - time.time() - by(AHEAD.values())
        print(f"\n{hour}  {text}", flush=True)
        return hour_at

    def cron(self, hour, text):
        """Has each host start its lines of the crontab when its own clock says that it is time."""
        at = self.it_is(hour, text, by=max)
        lines = [line.split(maxsplit=5) for line in (HERE / "crontab").read_text().splitlines() if line[:1].isdigit()]
        lines = [line for minute, of_hour, _, _, _, line in lines if f"{of_hour:0>2}:{minute:0>2}" == hour]
        lines = [line for line in lines if self.payments or "payment:" not in line]
        started = []
        for host in sorted(self.web, key=lambda host: -host.ahead):
            if self.stage.clock:
                time.sleep(max(0, at - self.shift - host.ahead - time.time()))
            started += [(host, line, self.on(host, line)) for line in lines]
        return started

    # -- the day

    def night(self):
        """02:00: the same lines of the crontab on five hosts, and each job runs once."""
        started = self.cron("02:00", "cron starts the same jobs on all of them, by clocks that differ by up to 4 s")
        for host, line, process in started:
            said = "".join(process.communicate())
            if process.returncode or said:
                self.story.wrong(f"{host.name}: {line} ended with {process.returncode} and said {said!r}")
        for name in dict.fromkeys(line.split()[2] for _, line, _ in started):
            host = self.story.began(name).host
            print(f"       {name} ran on {host}; the others were skipped, in silence")
            self.story.ran(name, host, "ok", skipped=[other for other in AHEAD if other != host])

    def early(self):
        """04:00: a host dies in the middle of its job, and another does the work."""
        name = "import:orders"
        started = self.cron("04:00", f"{name} is to run once, and who comes too late waits for whoever has it")
        running = {host.name: process for host, _, process in started}
        victim = self.stage.hosts[self.story.began(name).host]
        others = [host for host in self.web if host is not victim]
        victim.power_off()
        dead = self.story.now()
        # It can tell nobody. That it ran is known from those who met it.
        self.story.ran(name, victim.name, "unknown")
        print(f"       {victim.name} ran it, and lost its power in the middle of it")
        heir = self.story.began(name, 2)
        took = heir.began - dead
        print(f"       {heir.host} began {took:.1f} s later: the ttl is {TTL} s")
        if took > TTL + SOON:
            self.story.wrong(f"{name}: it took {took:.1f} s until somebody took over")
        for host in others:
            running[host.name].wait()
        self.story.ran(name, heir.host, "ok", skipped=[host.name for host in others if host.name != heir.host])
        victim.power_on()

    def morning(self):
        """09:00: a host is cut off, and its command is dead before another host starts it."""
        name, cut_off, heir = "sync:stock", self.web[0], self.web[3]
        self.it_is("09:00", f"{cut_off.name} runs {name}, {heir.name} waits for it; somebody pulls a cable")
        first = self.on(cut_off, f"leasehold run {name} -- job 60 deaf")
        self.held_by(cut_off, name)
        second = self.on(heir, f"leasehold run {name} --wait 1m -- job 1")
        until("it waits", lambda: self.status(heir, name)["waiters"])
        time.sleep(1)
        cut_off.cable("down")
        old, new = self.story.began(name), self.story.began(name, 2)
        lived = new.began - self.story.visits(name)[0].last
        print(f"       the command on {cut_off.name} was dead {lived:.1f} s before {heir.name} started it")
        second.wait()
        first.wait()
        cut_off.cable("up")
        show(f"{cut_off.name} said, and ended with {first.returncode}", first.stderr.read())
        if first.returncode != 79:
            self.story.wrong(f"{name}: the run that was cut off ended with {first.returncode}, not with 79")
        # It could tell nobody. That it ran is known from the host that waited for it.
        self.story.ran(name, old.host, "unknown")
        self.story.ran(name, new.host, "ok")

    def noon(self):
        """11:00: a job hangs, and somebody looks after it."""
        name, line = "backup:db", "leasehold run backup:db -- job 1"
        good, hung, third, operator = self.web[1], self.web[3], self.web[2], self.web[4]
        self.it_is("11:00", f"{name} runs well on {good.name}, and then hangs on {hung.name}")
        self.on(good, line).wait()
        self.story.ran(name, good.name, "ok")
        hanging = self.on(hung, "leasehold run backup:db -- job 600")
        self.held_by(hung, name)
        skips = 0
        while True:
            said, complaint = self.on(third, line).communicate()
            skips += 1
            if complaint:
                break
            time.sleep(1)
        show(f"{third.name} was skipped {skips} times, and then cron had a mail to send", said + complaint)
        if "overdue" not in complaint or hung.name not in complaint:
            self.story.wrong(f"{name}: the complaint does not say that it is overdue on {hung.name}")
        print(f"       somebody looks, on {operator.name}")
        token = self.held_by(hung, name)["token"]
        for look in ["leasehold list", f"leasehold status {name}"]:
            if hung.name not in self.ask(operator, look):
                self.story.wrong(f"`{look}` does not name {hung.name}")
        self.ask(operator, "leasehold pause 'backup:*' --for 1h --note 'the disk is full'")
        self.ask(operator, f"leasehold break {name} --token {token} --yes --note 'hangs on a full disk'")
        hanging.wait()
        show(f"{hung.name} said, and ended with {hanging.returncode}", hanging.stderr.read())
        self.story.ran(name, hung.name, "broken", skipped=[third.name] * skips)
        self.on(third, line).wait()
        if len(self.story.visits(name)) != 2:
            self.story.wrong(f"{name} ran although it was paused")
        self.ask(operator, "leasehold resume 'backup:*'")
        self.on(third, line).wait()
        self.story.ran(name, third.name, "ok")

    def afternoon(self):
        """15:00: one leads, two stand by, and the lead changes hands."""
        name = "indexer"
        self.it_is("15:00", f"three hosts start {name}: one leads, two stand by")
        leaders = {host.name: self.on(host, f"leasehold lead {name} -- job 600") for host in self.web[:3]}
        first = self.story.began(name)
        until("two stand by", lambda: len(self.status(self.web[4], name)["waiters"]) == 2)
        print(f"       {first.host} leads; it is asked to step down")
        time.sleep(1)
        self.send("USR1", self.status(self.web[4], name)["holders"][0])
        second = self.story.began(name, 2)
        print(f"       {second.host} leads {second.began - self.story.visits(name)[0].last:.1f} s later")
        self.story.ran(name, first.host, "resigned")
        self.ask(self.web[4], "leasehold list")
        time.sleep(1)
        dead = self.story.now()
        self.stage.hosts[second.host].power_off()
        third = self.story.began(name, 3)
        print(f"       {second.host} loses its power, and {third.host} leads {third.began - dead:.1f} s later")
        self.story.ran(name, second.host, "unknown")
        # Who stands by goes first, else he would lead.
        status = self.status(self.web[4], name)
        for entry in status["waiters"] + status["holders"]:
            self.send("TERM", entry)
            leaders[entry["host"]].wait()
        self.story.ran(name, third.host, "failed")

    def send(self, what, entry):
        """Goes to the host of somebody that `status` tells of, and sends him a signal."""
        pid = entry["id"].split("/")[1]
        self.stage.hosts[entry["host"]].run("sh", "-c", f"kill -{what} {pid}")

    def evening(self):
        """Reads what `history` tells, and holds it against what was done."""
        self.it_is("23:00", "what `leasehold history` tells of this day")
        for name in self.story.names():
            self.ask(self.web[4], f"leasehold history {name}")
            told, _ = self.on(self.web[4], f"leasehold history {name} --json").communicate()
            self.story.compare(name, [json.loads(line) for line in told.splitlines()])
        return self.story.problems


def show(title, text):
    """What somebody on a host sees."""
    print(f"       {title}")
    for line in text.splitlines():
        print(f"       | {line}".rstrip())


def main():
    """Lets the day pass, and leaves nothing behind, however it ends."""
    built = [HERE / "../../target" / kind / "leasehold" for kind in ["release", "debug"]]
    program = next((path for path in [*map(Path, sys.argv[1:]), *built] if path.exists()), None)
    if program is None:
        sys.exit("there is no leasehold yet: cargo build")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    start, stage = time.monotonic(), None
    try:
        stage = Stage(program.resolve())
        day = Day(stage)
        for hour in [day.night, day.early, day.morning, day.noon, day.afternoon]:
            hour()
        problems = day.evening()
    except Missing as missing:
        print(f"nothing was shown: it needs {missing}")
        sys.exit(2)
    except TimeoutError as late:
        problems = [str(late)]
    except KeyboardInterrupt:
        sys.exit("interrupted")
    finally:
        for name in [signal.SIGINT, signal.SIGTERM]:
            signal.signal(name, signal.SIG_IGN)
        if stage:
            stage.end()
    for problem in problems:
        print(f"NOT TRUE   {problem}")
    print(f"\nthe story is {'NOT ' if problems else ''}true, after {time.monotonic() - start:.0f} s")
    sys.exit(1 if problems else 0)


if __name__ == "__main__":
    main()
