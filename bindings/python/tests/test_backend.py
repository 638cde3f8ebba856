"""The build backend."""

import json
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

DRY_BUILD = """
import json, os, sys, leasehold_build as backend
def report(options):
    print(json.dumps([options, os.environ.get("LEASEHOLD_BUILD_REINSTALL")]))
backend._build_executable = report
backend.maturin.build_wheel = lambda _, settings, __: report(settings["maturin.build-args"])
backend.build_wheel(".", {settings!r})
"""
"""Prints Cargo's options and the command that installs again: one line for the executable, one for the module."""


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


def cargo(*arguments: str) -> str:
    command = ["cargo", *arguments, "--locked"]
    return subprocess.check_output(command, cwd=ROOT, env=ENVIRONMENT, text=True, timeout=TIMEOUT)


def dry_build(settings: dict[str, str | list[str]], directory: Path) -> tuple[list[str], str | None]:
    build = run(DRY_BUILD.format(settings=settings), directory)
    assert build.returncode == 0, build.stderr
    executable, module = build.stdout.splitlines()
    assert executable == module
    options, reinstall = json.loads(module)
    return options, reinstall


@pytest.mark.parametrize("settings", [{}, {"stores": ""}])
def test_a_build_keeps_every_store_by_default(settings: dict[str, str | list[str]], tmp_path: Path) -> None:
    assert dry_build(settings, tmp_path) == (["--profile", "release", "--features", "with-cli"], None)


@pytest.mark.parametrize("stores", [" SQLite, postgresql mariadb,,mysql,", ["sqlite", "postgres,mysql"]])
def test_the_command_and_the_module_get_the_chosen_stores(stores: str | list[str], tmp_path: Path) -> None:
    options, reinstall = dry_build({"stores": stores}, tmp_path)
    assert " --no-default-features --features sqlite,postgres,mysql " in " ".join(options)
    assert reinstall == "pip install --config-settings stores={stores} ."


def test_an_unknown_store_stops_the_build_before_cargo_runs(tmp_path: Path) -> None:
    build = run(DRY_BUILD.format(settings={"stores": "redis,oracle"}), tmp_path)
    [message] = build.stderr.splitlines()
    assert message.startswith('unknown store "oracle" in the setting stores: choose from sqlite, redis, ')
    assert (build.returncode, build.stdout) == (1, "")


def listed_stores() -> set[str]:
    lines = (ROOT / "bindings/stores.txt").read_text().splitlines()
    return {line.split()[0] for line in lines if not line.startswith("#")}


@pytest.mark.parametrize("binding", ["python", "java", "node"])
def test_a_binding_depends_on_every_store_or_only_on_the_chosen_ones(binding: str) -> None:
    def stores(*options: str) -> set[str]:
        with_cli = ["--features=with-cli"] if binding == "python" else []
        tree = cargo("tree", f"--package=leasehold-{binding}", "--edges=normal", "--prefix=none", *with_cli, *options)
        return {store for store in listed_stores() if f"\nleasehold-{store} v" in tree}

    assert stores() == listed_stores()
    assert stores("--no-default-features", "--features=redis") == {"redis"}


def test_a_choice_of_stores_keeps_the_other_default_features_of_the_command() -> None:
    metadata = json.loads(cargo("metadata", "--no-deps", "--format-version=1"))
    packages = {package["name"]: package for package in metadata["packages"]}
    [command] = [it for it in packages["leasehold-python"]["dependencies"] if it["name"] == "leasehold-cli"]
    assert listed_stores() | set(command["features"]) == set(packages["leasehold-cli"]["features"]["default"])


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
