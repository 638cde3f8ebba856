"""The build backend."""

import os
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
from conftest import TIMEOUT

ROOT = Path(__file__).parents[3]
ENVIRONMENT = {**os.environ, "PYTHONPATH": str(ROOT / "bindings/python/backend")}
"""With the real home directory, which cargo needs."""


def run(script, directory, **variables):
    command, environment = [sys.executable, "-c", script], ENVIRONMENT | variables
    return subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, timeout=TIMEOUT)


@pytest.mark.parametrize(
    ("platform", "advice"),
    [("freebsd14", "supports Linux, macOS and Windows"), ("darwin", "needs Rust"), ("linux", "needs Rust")],
)
def test_a_build_that_cannot_work_stops_with_one_message(platform, advice, tmp_path):
    # The standard library must load for the real platform.
    build = run(f"import maturin, pathlib, sys; sys.platform = {platform!r}; import leasehold_build", tmp_path, PATH="")
    [message] = build.stderr.splitlines()
    assert advice in message
    assert (build.returncode, build.stdout, list(tmp_path.iterdir())) == (1, "", [])


@pytest.mark.installed
def test_the_sdist_has_the_whole_workspace_and_no_build_output(tmp_path):
    checkout = shutil.copytree(ROOT, tmp_path / "checkout", ignore=shutil.ignore_patterns("target", ".git"))
    subprocess.run("git init --quiet && git add --all", shell=True, cwd=checkout, check=True)
    sources = subprocess.check_output(["git", "ls-files", "-z"], cwd=checkout, text=True).split("\0")[:-1]
    script = "import leasehold_build as b; (b.SCRIPTS / 'leasehold').touch(); b.build_sdist('..')"
    build = run(script, checkout, CARGO_NET_OFFLINE="true")
    assert build.returncode == 0, build.stderr
    with tarfile.open(*tmp_path.glob("*.tar.gz")) as sdist:
        files = {file.name.partition("/")[2]: sdist.extractfile(file).read() for file in sdist}
    assert set(files) == {*sources, "PKG-INFO"}
    assert [name for name in sources if files[name] != (checkout / name).read_bytes()] == []
