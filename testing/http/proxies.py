"""Runs HAProxy and nginx on loopback, with the configurations of the documentation."""

import contextlib
import os
import shutil
import socket
import ssl
import subprocess

from guide import EXAMPLES, adapt, block
from support import TIMEOUT, Server, until

# The name under which clients reach the proxy.
HOST = "locks.example.org"
LOGIN = ("ann", "the-password-of-this-test")


@contextlib.contextmanager
def reserved_port():
    """Keeps the kernel from giving a port to others. A server with SO_REUSEADDR can still listen on it."""
    with socket.socket() as placeholder:
        placeholder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        placeholder.bind(("127.0.0.1", 0))
        yield placeholder.getsockname()[1]


class Proxy(Server):
    """Sends requests as `Server` does, but to a proxy, and with its public name in `Host`."""

    def __init__(self, port, certificate):
        self.port, self.calls, self.url = port, [], f"https://127.0.0.1:{port}"
        self.context = ssl.create_default_context(cafile=certificate)

    def _send(self, method, path, body, headers):
        return super()._send(method, path, body, {"Host": HOST, **(headers or {})})


def program(name):
    # Debian installs both proxies in /usr/sbin, which is only in the PATH of root.
    path = shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin")
    assert path, f"{name} is not installed"
    return path


def certificate(directory):
    """Returns a file with a self-signed certificate and its key."""
    key, both = directory / "key.pem", directory / "locks.pem"
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=locks"
    names = ["-addext", "subjectAltName=IP:127.0.0.1"]
    subprocess.run([*command.split(), *names, "-keyout", key, "-out", both], check=True, timeout=TIMEOUT)
    both.write_text(both.read_text() + key.read_text())
    return both


def places(servers, pem):
    one, two = (f"127.0.0.1:{server.port}" for server in servers)
    return {"10.0.0.11:7070": one, "10.0.0.12:7070": two, "/etc/ssl/private/locks.pem": pem}


def is_healthy(proxy):
    return proxy.request("GET", "/healthz").status == 200


@contextlib.contextmanager
def started(command, port, pem, responds):
    proxy = Proxy(port, pem)

    def is_ready():
        assert process.poll() is None, "the proxy has exited"
        with contextlib.suppress(ConnectionRefusedError):
            return responds(proxy)

    with subprocess.Popen(command) as process:
        try:
            until(is_ready)
            yield proxy
        finally:
            for call in proxy.calls:
                call.close()
            process.kill()


@contextlib.contextmanager
def haproxy(directory, servers):
    pem, file = certificate(directory), directory / "haproxy.cfg"
    with reserved_port() as port:
        sample = (EXAMPLES / "haproxy.cfg").read_text()
        text = adapt(sample, {**places(servers, pem), "bind :443": f"bind 127.0.0.1:{port}"})
        file.write_text(f"global\n    maxconn 200\n{text}")
        with started([program("haproxy"), "-db", "-f", file], port, pem, is_healthy) as proxy:
            yield proxy


@contextlib.contextmanager
def nginx_with(directory, text, pem, responds=is_healthy):
    """Runs nginx with this text in its `http` block."""
    file = directory / "nginx.conf"
    paths = "".join(f"{kind}_temp_path {kind};\n" for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
    with reserved_port() as port:
        file.write_text(
            "daemon off;\nmaster_process off;\npid nginx.pid;\nerror_log stderr;\nevents {}\n"
            f"http {{\naccess_log off;\n{paths}{adapt(text, {'listen 443': f'listen 127.0.0.1:{port}'})}}}\n"
        )
        with started([program("nginx"), "-e", "stderr", "-p", directory, "-c", file], port, pem, responds) as proxy:
            yield proxy


def nginx(directory, servers, edits=None):
    pem = certificate(directory)
    sample = (EXAMPLES / "nginx.conf").read_text()
    return nginx_with(directory, adapt(sample, {**places(servers, pem), **(edits or {})}), pem)


def nginx_recipe(directory, server, edits=None):
    """Runs the nginx sample of docs/recipes/README.md. The login is `LOGIN`."""
    pem, users = certificate(directory), directory / "users"
    users.write_text(f"{LOGIN[0]}:{{PLAIN}}{LOGIN[1]}\n")
    text = adapt(block("nginx", page="../recipes/README.md"), edits or {})
    text = adapt(text, {"127.0.0.1:7070": f"127.0.0.1:{server.port}", "/etc/ssl/private/locks.pem": pem})
    text = text.replace("/etc/nginx/locks.htpasswd", str(users))
    return nginx_with(directory, text, pem, lambda proxy: proxy.request("GET", "/").status)
