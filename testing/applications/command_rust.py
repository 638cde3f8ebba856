"""The command of the Rust interpreter."""

import os


def command(name: str) -> list[str]:
    """The interpreter is a subcommand of the harness, and has one framework."""
    return [os.environ["LEASEHOLD_TEST_HARNESS"], "application"]
