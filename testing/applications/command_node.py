"""The command of the Node.js interpreter."""

import os
from pathlib import Path

_HERE = Path(__file__).parent


def command(name: str) -> list[str]:
    """`LEASEHOLD_TEST_NODE_PACKAGE` selects another build of the package, such as that of a release."""
    package = os.environ.get("LEASEHOLD_TEST_NODE_PACKAGE", str(_HERE.parents[1] / "bindings/node"))
    return ["node", str(_HERE / "interpreters/node.cjs"), package]
