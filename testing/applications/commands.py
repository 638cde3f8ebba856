"""The command that starts each framework's interpreter."""

import importlib
import sys
from pathlib import Path

from frameworks import Framework

INTERPRETERS = Path(__file__).with_name("interpreters")


def command_of(framework: Framework) -> list[str]:
    if framework.language == "python":
        return [sys.executable, str(INTERPRETERS / "python/main.py"), framework.name]
    return list(importlib.import_module(f"command_{framework.language}").command(framework.name))
