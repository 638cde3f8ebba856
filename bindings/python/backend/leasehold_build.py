"""The build backend: maturin, after putting the `leasehold` executable into the wheel's scripts directory.

maturin builds either a module or an executable. An entry point would not do, because the CLI executes itself again.
There is no executable on Windows.
The setting `profile` names a Cargo profile for both: `pip install --config-settings profile=dev .`
The setting `stores` chooses the stores of both: `pip install --config-settings stores=sqlite,redis .`
"""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import maturin

Settings = dict[str, Any] | None

SCRIPTS = Path("target/wheel-data/scripts")
"""Inside `tool.maturin.data` of pyproject.toml."""

STORES = Path(__file__).parents[2] / "stores.txt"

REINSTALL = "pip install --config-settings stores={stores} ."
"""For the error of a store that was left out, which replaces the placeholder."""

PLATFORM: str = sys.platform

if PLATFORM not in ("linux", "darwin", "win32"):
    sys.exit(f"leasehold supports Linux, macOS and Windows, but not {PLATFORM}")
if shutil.which("cargo") is None:
    sys.exit("building leasehold needs Rust: install it from https://rustup.rs")

SCRIPTS.mkdir(parents=True, exist_ok=True)

build_sdist = maturin.build_sdist
get_requires_for_build_sdist = maturin.get_requires_for_build_sdist
get_requires_for_build_wheel = maturin.get_requires_for_build_wheel
prepare_metadata_for_build_wheel = maturin.prepare_metadata_for_build_wheel


def build_wheel(wheel_directory: str, config_settings: Settings = None, metadata_directory: str | None = None) -> str:
    """Builds the executable, and then the wheel."""
    settings = dict(config_settings or {})
    options = ["--profile", settings.pop("profile", "release")]
    if features := _features(settings.pop("stores", "")):
        options += ["--no-default-features", "--features", ",".join(features)]
        os.environ["LEASEHOLD_BUILD_REINSTALL"] = REINSTALL
    if PLATFORM != "win32":
        # With this feature, both builds have the same dependencies, so the second compiles only the module.
        options += ["--features", "with-cli"]
        _build_executable(options)
    settings["maturin.build-args"] = [*maturin.get_maturin_pep517_args(settings), *options]
    return str(maturin.build_wheel(wheel_directory, settings, metadata_directory))


def _features(setting: str | list[str]) -> list[str]:
    """Returns the Cargo features for a list of stores such as "sqlite, Redis". A repeated setting is a `list`."""
    stores = [line.split() for line in STORES.read_text().splitlines() if line and not line.startswith("#")]
    feature_of = {name: names[0] for names in stores for name in names}
    text = setting if isinstance(setting, str) else ",".join(setting)
    chosen = text.lower().replace(",", " ").split()
    for name in chosen:
        if name not in feature_of:
            known = ", ".join(names[0] for names in stores)
            sys.exit(f'unknown store "{name}" in the setting stores: choose from {known}')
    return list(dict.fromkeys(feature_of[name] for name in chosen))


def _build_executable(options: list[str]) -> None:
    packages = ["--package", "leasehold-cli", "--package", "leasehold-python"]
    command = ["cargo", "build", "--locked", *packages, "--bin", "leasehold", *options]
    build = subprocess.run(
        [*command, "--message-format", "json-render-diagnostics"], stdout=subprocess.PIPE, check=True
    )
    artifacts = [json.loads(line) for line in build.stdout.splitlines()]
    [executable] = [artifact["executable"] for artifact in artifacts if artifact.get("executable")]
    shutil.copy(executable, SCRIPTS)
