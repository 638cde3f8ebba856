"""Reads the samples in docs/guide and examples/http, so that the tests run what the pages show."""

import re
from pathlib import Path

DIRECTORY = Path(__file__).resolve().parents[2] / "docs/guide"
EXAMPLES = DIRECTORY.parents[1] / "examples/http"
DEFAULT_URL = "http://127.0.0.1:7070"


def blocks(language, page="http.md"):
    return re.findall(rf"^```{language}\n(.*?)^```$", (DIRECTORY / page).read_text(), re.MULTILINE | re.DOTALL)


def block(language, containing="", page="http.md"):
    """Returns the only sample in this language that has the text `containing`."""
    [found] = [text for text in blocks(language, page) if containing in text]
    return found


def adapt(text, replacements):
    """Fails if a text to replace is missing, so that a changed sample never runs with the page's addresses."""
    for old, new in replacements.items():
        assert old in text, f"the sample no longer has {old!r}"
        text = text.replace(old, str(new))
    return text
