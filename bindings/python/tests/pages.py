"""Finds the pages that have Python samples, so that a new page is tested without being listed."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[3]

FRAMEWORKS = [
    "docs/guide/python-frameworks.md",
    "docs/reference/python-frameworks.md",
    "docs/reference/transactions-python.md",
]
"""The pages whose samples test_frameworks_guide.py runs, each by itself."""

REDIS_PY = "docs/migrating/redis-py.md"
"""The page whose samples test_redis_frameworks.py runs, each by itself."""


def blocks(page: str, language: str = "python") -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)


def block(pages: list[str], containing: str, language: str = "python") -> str:
    """Returns the only sample of these pages that contains a text."""
    [found] = [code for page in pages for code in blocks(page, language) if containing in code]
    return found


_MANUAL = sorted(path.relative_to(ROOT).as_posix() for path in (ROOT / "docs").rglob("*.md"))

CONTINUED = [page for page in _MANUAL if blocks(page) and page not in [*FRAMEWORKS, REDIS_PY]]
"""All other pages of the manual. The samples of each form one program."""
