"""Checks the samples of the guides as a user's code, with strict pyright and mypy."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from pages import CONTINUED, FRAMEWORKS, REDIS_PY, blocks

import leasehold

API = ["README.md", *CONTINUED]
"""The pages whose samples form one program."""
LIBRARIES = [*FRAMEWORKS, REDIS_PY]
CHECKERS = {"pyright": ["--pythonpath", sys.executable], "mypy": ["--strict", "--explicit-package-bases"]}


def programs(page: str) -> list[str]:
    samples = blocks(page)
    assert samples
    return ["\n".join(samples)] if page in API else samples


@pytest.mark.parametrize("checker", CHECKERS)
@pytest.mark.parametrize("pages", [API, pytest.param(LIBRARIES, marks=pytest.mark.full)], ids=["api", "libraries"])
def test_the_samples_have_no_type_error(pages: list[str], checker: str, tmp_path: Path) -> None:
    files = []
    for page in pages:
        module = re.sub(r"\W", "_", page.removesuffix(".md"))
        for number, program in enumerate(programs(page)):
            # A sample that another imports begins with the name of its file.
            named = re.match(r"# (\S+\.py)\n", program)
            files.append(named[1] if named else f"{module}_{number}.py")
            (tmp_path / files[-1]).parent.mkdir(exist_ok=True)
            (tmp_path / files[-1]).write_text(program)
    settings = {"typeCheckingMode": "strict", "extraPaths": [str(Path(leasehold.__file__).parents[1])]}
    (tmp_path / "pyrightconfig.json").write_text(json.dumps(settings))
    # The package's own launcher would ask PyPI for a newer version.
    environment = os.environ | {"PYRIGHT_PYTHON_IGNORE_WARNINGS": "1"}
    command = [sys.executable, "-m", checker, *CHECKERS[checker], *files]
    checked = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=600)
    assert checked.returncode == 0, checked.stdout + checked.stderr
