"""Runs the Python samples of each page as one program under `strict`, and compares their output.

A `text` block that follows a sample after one blank line is its output. That sample must print those lines in order,
and may print others too.
"""

import re
import subprocess
import sys

import pytest
from conftest import TIMEOUT
from pages import CONTINUED, ROOT

PAGES = ["README.md", *CONTINUED]
SAMPLE = re.compile(r"^```python\n(.*?)^```(?:\n\n```text\n(.*?)^```)?", re.DOTALL | re.MULTILINE)
SEPARATOR = "--- next sample ---"


@pytest.mark.parametrize("page", PAGES)
def test_the_samples_run(page, url, tmp_path, monkeypatch):
    # The default store of root is outside its home, and would keep the markers of an earlier run.
    monkeypatch.setenv("LEASEHOLD_STORE", url)
    monkeypatch.setenv("LEASEHOLD_STRICT", "1")
    samples = SAMPLE.findall((ROOT / page).read_text())
    assert samples
    program = f"\nprint({SEPARATOR!r})\n".join(code for code, _ in samples)
    printed = subprocess.check_output([sys.executable, "-u", "-c", program], cwd=tmp_path, text=True, timeout=TIMEOUT)
    for (code, shown), output in zip(samples, printed.split(SEPARATOR), strict=True):
        remaining = iter(output.splitlines())
        for line in shown.splitlines():
            assert line in remaining, f"{line!r} is missing or out of order. The sample:\n{code}\nprinted:\n{output}"
