"""The documentation of each older API begins with its replacement."""

import pytest

import leasehold


@pytest.mark.parametrize("module", [leasehold, leasehold.aio], ids=["blocking", "asyncio"])
def test_an_older_api_names_its_replacement_first(module):
    replacements = {
        module.Client.once: "`idempotent`",
        module.Client.once_per: "`job`",
        module.Client.only_one: "`job`",
        module.Once: "`Job` or `Idempotent`",
        leasehold.OnlyOneOptions: "`JobOptions`",
        leasehold.AlreadyDone: "`job` or `idempotent`",
        leasehold.InProgress: "`job` or `idempotent`",
    }
    for item, replacement in replacements.items():
        assert item.__doc__.splitlines()[0] == f"Older API: use {replacement} instead."
