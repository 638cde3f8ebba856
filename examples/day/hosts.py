"""Simulated hosts, their network and their servers. All run on this machine and end with the script.

A host is a process with its own namespaces: a name, an address, process ids from 1, /run and /etc. Ending that
process powers the host off, because the kernel kills all its other processes. All hosts are connected to one switch and
share this machine's files; /mnt is a shared writable directory.
"""

import os
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).parent
# Shifts the wall clock of one process. The CLI tests use the same library.
CLOCK = HERE / "../../crates/cli/tests/command/clock_shim.c"
# The subnet, which exists only inside the namespaces.
SUBNET = "10.77.0"
NAMES = ["web-1", "web-2", "web-3", "web-4", "web-5", "cache-1", "db-1"]
ADDRESSES = {name: f"{SUBNET}.{number}" for number, name in enumerate(NAMES, 1)}

# The first process of a host. It exits when its standard input closes, even if the script is killed.
BOOT = """
set -e
hostname "$1"
mount -t tmpfs none /run
mount -t tmpfs none /dev/shm
# Otherwise the guard would create a cgroup there, and leak it when its host is killed.
if [ -d /sys/fs/cgroup ]; then mount -t tmpfs none /sys/fs/cgroup; fi
mount --bind "$2/etc" /etc
mount --bind "$2/../shared" /mnt
echo up
exec cat > /dev/null
"""
# Owns the switch, and removes the temporary directory on exit.
SWITCH = """
set -e
ip link add switch type bridge
ip link set switch up
echo up
cat > /dev/null
rm -rf "$1" 2> /dev/null || { sleep 1; rm -rf "$1"; }
"""


class Missing(Exception):
    """A requirement that this machine lacks."""


def find(tool, package):
    """Returns the path of a program."""
    folders = [os.environ.get("PATH", ""), "/usr/sbin:/sbin", *map(str, Path("/usr/lib/postgresql").glob("*/bin"))]
    path = shutil.which(tool, path=":".join(folders))
    if not path:
        raise Missing(f"{tool} (package {package})")
    return path


def until(what, is_true, seconds=30):
    """Polls until `is_true` returns a truthy value, and returns it."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if answer := is_true():
            return answer
        time.sleep(0.02)
    raise TimeoutError(f"timed out after {seconds} s waiting until {what}")


class Network:
    """The network and the temporary directory of all hosts."""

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
            self.switch = start_keeper(["unshare", "--net", "sh", "-c", SWITCH, "switch", self.folder], "a network")
        except Missing:
            shutil.rmtree(self.folder)
            raise

    def build_clock(self):
        """Builds the library that shifts clocks. Without it, no clock is skewed."""
        library = self.shared / "clock.so"
        subprocess.run([find("cc", "gcc"), "-O1", "-shared", "-fPIC", "-o", library, CLOCK, "-ldl"], check=True)
        probe = subprocess.run(["true"], env={"LD_PRELOAD": str(library), "CLOCK_SHIM_MS": "0"}, stderr=subprocess.PIPE)
        if probe.returncode:
            raise Missing(f"a way to shift clocks ({probe.stderr.decode().strip()})")
        self.clock = "/mnt/clock.so"

    def at_switch(self, *args, check=True):
        """Runs `ip` in the switch's namespace."""
        args = ["nsenter", f"--net=/proc/{self.switch.pid}/ns/net", "ip", *args]
        subprocess.run(args, check=check, capture_output=True)

    def end(self):
        """Powers off all hosts and removes the network."""
        for host in self.hosts.values():
            host.power_off()
        self.switch.stdin.close()
        self.switch.wait()


class Host:
    """A simulated machine."""

    def __init__(self, network, name, ahead=0):
        self.network, self.name = network, name
        # Its clock offset, in seconds.
        self.ahead = ahead
        self.folder = network.folder / name
        self.etc = self.folder / "etc"
        (self.etc / "leasehold").mkdir(parents=True)
        (self.folder / "home").mkdir()
        for file in ["passwd", "group", "nsswitch.conf", "ld.so.cache"]:
            if Path("/etc", file).exists():
                shutil.copy(Path("/etc", file), self.etc)
        hosts = [f"{address} {name}\n" for name, address in ADDRESSES.items()]
        (self.etc / "hosts").write_text("127.0.0.1 localhost\n" + "".join(hosts))
        self.init = None
        network.hosts[name] = self
        self.power_on()

    def power_on(self):
        """Starts the host and connects it to the switch."""
        spaces = ["--net", "--uts", "--ipc", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        self.init = start_keeper(["unshare", *spaces, "sh", "-c", BOOT, "boot", self.name, self.folder], "a host")
        children = Path(f"/proc/{self.init.pid}/task/{self.init.pid}/children")
        self.pid = int(children.read_text())
        self.network.at_switch("link", "add", self.name, "type", "veth", "peer", "name", "eth0", "netns", str(self.pid))
        self.network.at_switch("link", "set", self.name, "master", "switch", "up")
        self.run("ip", "addr", "add", f"{ADDRESSES[self.name]}/24", "dev", "eth0")
        self.run("ip", "link", "set", "lo", "up")
        self.run("ip", "link", "set", "eth0", "up")

    def power_off(self):
        """Simulates a power failure: kills all its processes without notifying their peers."""
        if self.init:
            self.network.at_switch("link", "set", self.name, "down", check=False)
            # When the init process exits, the kernel kills and reaps the host's other processes first.
            self.init.stdin.close()
            self.init.wait()
            # The kernel would also delete the link, but only later.
            self.network.at_switch("link", "del", self.name, check=False)
            self.init = None

    def set_link(self, state):
        """Sets the host's network link `down` or `up`."""
        self.network.at_switch("link", "set", self.name, state)

    def enter(self, args):
        """Wraps a command so that it runs on this host."""
        spaces = ["--net", "--uts", "--ipc", "--mount", "--pid"]
        return ["nsenter", f"--target={self.pid}", *spaces, *map(str, args)]

    def run(self, *args):
        """Runs a command as root on this host, and returns its stdout."""
        return subprocess.run(self.enter(args), check=True, capture_output=True, text=True).stdout

    def environment(self, shift=0):
        """Returns a minimal environment, like cron's."""
        folders = "/mnt/bin:/usr/bin:/bin"
        env = {"PATH": folders, "HOME": str(self.folder / "home"), "SHELL": "/bin/sh", "LOGNAME": "root"}
        if self.network.clock:
            env |= {"LD_PRELOAD": self.network.clock, "CLOCK_SHIM_MS": str(round(shift * 1000))}
        return env

    def start(self, line, shift=0):
        """Starts a shell command on this host, as cron would."""
        pipe = subprocess.PIPE
        args = self.enter(["env", "-i", *(f"{name}={value}" for name, value in self.environment(shift).items())])
        return subprocess.Popen([*args, "sh", "-c", line], stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe, text=True)


def start_keeper(args, what):
    """Starts a process that lives until its standard input ends, and waits until it is up."""
    # Use a new session, so that Ctrl-C reaches only the script, which cleans up.
    pipe = subprocess.PIPE
    process = subprocess.Popen(list(map(str, args)), stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True)
    if process.stdout.readline() != b"up\n":
        process.stdin.close()
        why = process.stderr.read().decode().strip().splitlines()
        raise Missing(f"permission to create {what}: run it as root ({why[-1] if why else 'it ended'})")
    return process


def start_redis(network):
    """Starts a Redis on its own host."""
    redis = find("redis-server", "redis-server")
    Host(network, "cache-1").start(f"exec {redis} --bind 0.0.0.0 --protected-mode no --save '' --dir /run > /dev/null")


def start_postgres(network):
    """Starts a PostgreSQL on its own host."""
    postgres, initdb = find("postgres", "postgresql"), find("initdb", "postgresql")
    host = Host(network, "db-1")
    data = host.folder / "data"
    data.mkdir()
    shutil.chown(data, "postgres", "postgres")
    # It refuses to run as root.
    line = "cd / && exec setpriv --reuid=postgres --regid=postgres --clear-groups"
    new = "--username=locks --auth=trust --no-sync --locale=C.UTF-8 --encoding=UTF8"
    host.run("sh", "-c", f"{line} {initdb} {new} {data}")
    with open(data / "pg_hba.conf", "a", encoding="utf-8") as rules:
        rules.write(f"host all all {SUBNET}.0/24 trust\n")
    settings = "-c listen_addresses='*' -c unix_socket_directories='' -c fsync=off"
    host.start(f"{line} {postgres} -D {data} {settings} > {host.folder}/log 2>&1")
