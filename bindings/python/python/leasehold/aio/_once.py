"""Jobs that run once."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, ParamSpec, TypeVar

from leasehold import _base, _native
from leasehold._base import JobLease
from leasehold.aio._wait import wait
from leasehold.errors import LeaseholdError
from leasehold.info import AlreadyDone, InProgress, Ran

_P = ParamSpec("_P")
_R = TypeVar("_R")


class Once:
    """A job that one caller runs, however many ask for it. It can also decorate a function."""

    def __init__(self, native: _native.Once) -> None:
        self._native = native

    async def run(
        self, job: Callable[_P, Awaitable[_R]], *args: _P.args, **kwargs: _P.kwargs
    ) -> Ran[_R] | AlreadyDone | InProgress:
        """Awaits `job`, unless it is done or running. If it raises, it is not marked as done.

        Raises:
            LeaseLost: The lease was lost. If the job had started by then, another caller may have run it too.
            StoreError: The store failed, before the job or while it was being marked.
        """
        _base.check_function(job, is_async=True)
        return await self.run_with_lease(lambda _: job(*args, **kwargs))

    async def run_with_lease(self, job: Callable[[JobLease], Awaitable[_R]]) -> Ran[_R] | AlreadyDone | InProgress:
        """Like `run`, for a job that takes its lease, to check it or to read its token."""
        _base.check_function(job, is_async=True)
        run = await wait(self._native.begin())
        if not isinstance(run, _native.OnceRun):
            return run
        lease = JobLease(run.lease())
        try:
            result = job(lease)
            # A plain function has done its work by now, so it must be marked as done too.
            value = _base.check_result(await result if inspect.isawaitable(result) else result)
        except BaseException as error:
            try:
                await wait(run.end(False))
            except LeaseholdError as failure:
                _base.report_end(failure, error)
            raise
        await wait(run.end(True))
        return Ran(value)

    async def forget(self) -> bool:
        """Removes the mark, so that the job can run again. Returns whether there was one."""
        return await wait(self._native.forget())

    def __call__(
        self, job: Callable[_P, Awaitable[_R]]
    ) -> Callable[_P, Coroutine[Any, Any, Ran[_R] | AlreadyDone | InProgress]]:
        """Decorates a function, so that each call goes through `run`."""
        _base.check_decorated_async(job)

        @functools.wraps(job)
        async def once(*args: _P.args, **kwargs: _P.kwargs) -> Ran[_R] | AlreadyDone | InProgress:
            return await self.run(functools.partial(job, *args, **kwargs))

        return once
