"""Leader election."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

from leasehold import _base, _native
from leasehold._base import Duration
from leasehold._process import logger
from leasehold.aio._wait import wait
from leasehold.errors import LeaseholdError, LeaseLost


class Term(_base.BaseTerm):
    """The time for which this process is the leader."""

    async def sleep(self, time: Duration) -> bool:
        """Waits for `time`, or until the term ends. Returns `leading`."""
        try:
            await asyncio.wait_for(wait(self._native.ending()), _native.seconds(time))
        except asyncio.TimeoutError:
            return self.leading
        return False

    async def resign(self) -> None:
        """Ends the term, so that another process can be elected. A second call does nothing."""
        await wait(self._native.resign())


class Election:
    """An election. `async for` waits for a term, and campaigns again after each."""

    def __init__(self, native: _native.Election) -> None:
        self._native = native

    async def campaign(self) -> Term:
        """Waits until this process is elected, through any outage of the store. Dropping the term resigns."""
        return Term(_base.outside_block(self._native.client, await self._elected()))

    async def _elected(self) -> _native.Term:
        return await wait(self._native.campaign())

    async def __aiter__(self) -> AsyncIterator[Term]:
        while True:
            term = Term(await self._elected())
            try:
                yield term
            finally:
                try:
                    await term.resign()
                except LeaseLost:
                    pass
                except LeaseholdError as failure:
                    logger.warning("resigning failed, so the term ends with its TTL: %s", failure)
