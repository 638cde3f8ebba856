"""Hosts, the network between them, and what runs there: all on this machine, and gone with the script that made it.

A host is a process with namespaces of its own: it has a name, an address, process ids from 1, /run and /etc. To switch
a host off is to end that process, and the kernel kills all others there with it. All hosts hang on one switch, and share
this machine's files; /mnt is a folder that all of them write to.
"""

import os
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).parent
# Shifts the wall clock of one process. The tests of the command use the same.
CLOCK = HERE / "../../crates/cli/tests/command/clock_shim.c"
# All that is in the network. It is nowhere else on this machine.
NETWORK = "10.77.0"
NAMES = ["web-1", "web-2", "web-3", "web-4", "web-5", "cache-1", "db-1"]
ADDRESSES = {name: f"{NETWORK}.{number}" for number, name in enumerate(NAMES, 1)}

# The first process of a host. It lives until its standard input ends: when the script is killed, too.
BOOT = """
set -e
hostname "$1"
mount -t tmpfs none /run
mount -t tmpfs none /dev/shm
# Else the guard of a command would make a cgroup there, and leave it when its host is killed.
if [ -d /sys/fs/cgroup ]; then mount -t tmpfs none /sys/fs/cgroup; fi
mount --bind "$2/etc" /etc
mount --bind "$2/../shared" /mnt
echo up
exec cat > /dev/null
"""
# Keeps the switch. When all is over it removes what is left in the file system.
SWITCH = """
set -e
ip link add switch type bridge
ip link set switch up
echo up
cat > /dev/null
rm -rf "$1" 2> /dev/null || { sleep 1; rm -rf "$1"; }
"""


class Missing(Exception):
    """What this machine lacks for the day."""


def find(tool, package):
    """The path of a program."""
    folders = [os.environ.get("PATH", ""), "/usr/sbin:/sbin", *map(str, Path("/usr/lib/postgresql").glob("*/bin"))]
    path = shutil.which(tool, path=":".join(folders))
    if not path:
        raise Missing(f"{tool} (package {package})")
    return path


def until(what, is_true, seconds=30):
    """Waits for something, and gives it."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if answer := is_true():
            return answer
        time.sleep(0.02)
    raise TimeoutError(f"waited {seconds} s in vain: {what}")


class Stage:
    """The network, and the folder that everything is in."""

    def __init__(self, leasehold):
        self.folder = Path(tempfile.mkdtemp(prefix="leasehold-day-"))
        self.folder.chmod(0o755)
        self.shared = self.folder / "shared"
        (self.shared / "bin").mkdir(parents=True)
        (self.shared / "bin/leasehold").symlink_to(leasehold)
        (self.shared / "bin/job").symlink_to(HERE / "job")
        self.journal = self.shared / "journal"
        self.journal.touch()
        self.hosts = {}
        self.clock = None
        try:
            self.switch = keep(["unshare", "--net", "sh", "-c", SWITCH, "switch", self.folder], "a network")
        except Missing:
            shutil.rmtree(self.folder)
            raise

    def build_clock(self):
        """Builds the library that shifts clocks. Without it all clocks are right."""
        library = self.shared / "clock.so"
        subprocess.run([find("cc", "gcc"), "-O1", "-shared", "-fPIC", "-o", library, CLOCK, "-ldl"], check=True)
        probe = subprocess.run(["true"], env={"LD_PRELOAD": str(library), "CLOCK_SHIM_MS": "0"}, stderr=subprocess.PIPE)
        if probe.returncode:
            raise Missing(f"a way to shift clocks ({probe.stderr.decode().strip()})")
        self.clock = "/mnt/clock.so"

    def at_switch(self, *words, check=True):
        """Does something with the cables of the switch."""
        words = ["nsenter", f"--net=/proc/{self.switch.pid}/ns/net", "ip", *words]
        subprocess.run(words, check=check, capture_output=True)

    def end(self):
        """Switches everything off. Nothing is left."""
        for host in self.hosts.values():
            host.power_off()
        self.switch.stdin.close()
        self.switch.wait()


class Host:
    """A machine, as far as those on it can see."""

    def __init__(self, stage, name, ahead=0):
        self.stage, self.name = stage, name
        # By how many seconds its clock is ahead.
        self.ahead = ahead
        self.folder = stage.folder / name
        self.etc = self.folder / "etc"
        (self.etc / "leasehold").mkdir(parents=True)
        (self.folder / "home").mkdir()
        for file in ["passwd", "group", "nsswitch.conf", "ld.so.cache"]:
            if Path("/etc", file).exists():
                shutil.copy(Path("/etc", file), self.etc)
        hosts = [f"{address} {name}\n" for name, address in ADDRESSES.items()]
        (self.etc / "hosts").write_text("127.0.0.1 localhost\n" + "".join(hosts))
        self.init = None
        stage.hosts[name] = self
        self.power_on()

    def power_on(self):
        """Starts it, and plugs it in."""
        spaces = ["--net", "--uts", "--ipc", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        self.init = keep(["unshare", *spaces, "sh", "-c", BOOT, "boot", self.name, self.folder], "a host")
        children = Path(f"/proc/{self.init.pid}/task/{self.init.pid}/children")
        self.pid = int(children.read_text())
        self.stage.at_switch("link", "add", self.name, "type", "veth", "peer", "name", "eth0", "netns", str(self.pid))
        self.stage.at_switch("link", "set", self.name, "master", "switch", "up")
        self.run("ip", "addr", "add", f"{ADDRESSES[self.name]}/24", "dev", "eth0")
        self.run("ip", "link", "set", "lo", "up")
        self.run("ip", "link", "set", "eth0", "up")

    def power_off(self):
        """As if somebody had pulled its plug: all of its processes are killed, and nobody hears of it."""
        if self.init:
            self.stage.at_switch("link", "set", self.name, "down", check=False)
            # The kernel kills all others there when the first one ends, and lets it end after them.
            self.init.stdin.close()
            self.init.wait()
            # The kernel does it too, but takes its time.
            self.stage.at_switch("link", "del", self.name, check=False)
            self.init = None

    def cable(self, state):
        """Pulls its cable out of the switch, or plugs it in again: `down`, `up`."""
        self.stage.at_switch("link", "set", self.name, state)

    def enter(self, words):
        """The command line that runs another there."""
        spaces = ["--net", "--uts", "--ipc", "--mount", "--pid"]
        return ["nsenter", f"--target={self.pid}", *spaces, *map(str, words)]

    def run(self, *words):
        """Runs a command of an administrator there, and gives what it says."""
        return subprocess.run(self.enter(words), check=True, capture_output=True, text=True).stdout

    def environment(self, shift=0):
        """What cron gives to its jobs, and little more."""
        folders = "/mnt/bin:/usr/bin:/bin"
        env = {"PATH": folders, "HOME": str(self.folder / "home"), "SHELL": "/bin/sh", "LOGNAME": "root"}
        if self.stage.clock:
            env |= {"LD_PRELOAD": self.stage.clock, "CLOCK_SHIM_MS": str(round(shift * 1000))}
        return env

    def start(self, line, shift=0):
        """Starts a line for the shell there, as cron would."""
        talk = subprocess.PIPE
        words = self.enter(["env", "-i", *(f"{name}={value}" for name, value in self.environment(shift).items())])
        return subprocess.Popen([*words, "sh", "-c", line], stdin=subprocess.DEVNULL, stdout=talk, stderr=talk, text=True)


def keep(words, what):
    """Starts a process that lives until its standard input ends, and waits until it is up."""
    # In a session of its own: what is typed at the terminal is for the script, which cleans up.
    talk = subprocess.PIPE
    process = subprocess.Popen(list(map(str, words)), stdin=talk, stdout=talk, stderr=talk, start_new_session=True)
    if process.stdout.readline() != b"up\n":
        process.stdin.close()
        why = process.stderr.read().decode().strip().splitlines()
        raise Missing(f"the right to make {what}: run it as root ({why[-1] if why else 'it ended'})")
    return process


def start_redis(stage):
    """Starts a Redis on a host of its own."""
    redis = find("redis-server", "redis-server")
    Host(stage, "cache-1").start(f"exec {redis} --bind 0.0.0.0 --protected-mode no --save '' --dir /run > /dev/null")


def start_postgres(stage):
    """Starts a PostgreSQL on a host of its own."""
    postgres, initdb = find("postgres", "postgresql"), find("initdb", "postgresql")
    host = Host(stage, "db-1")
    data = host.folder / "data"
    data.mkdir()
    shutil.chown(data, "postgres", "postgres")
    # It refuses to run as root.
    line = "cd / && exec setpriv --reuid=postgres --regid=postgres --clear-groups"
    new = "--username=locks --auth=trust --no-sync --locale=C.UTF-8 --encoding=UTF8"
    host.run("sh", "-c", f"{line} {initdb} {new} {data}")
    with open(data / "pg_hba.conf", "a", encoding="utf-8") as rules:
        rules.write(f"host all all {NETWORK}.0/24 trust\n")
    settings = "-c listen_addresses='*' -c unix_socket_directories='' -c fsync=off"
    host.start(f"{line} {postgres} -D {data} {settings} > {host.folder}/log 2>&1")
