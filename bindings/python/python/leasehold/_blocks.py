"""Pairs each exit from a shared context manager with its entry.

Python does not say which block `__exit__` ends, and neither does the thread, the task or the context: FastAPI enters
and leaves a dependency on any two threads of a pool. What a block keeps is the frame of its `with` statement, or its
`ExitStack`.
"""

from __future__ import annotations

import contextlib
import dis
import operator
import sys
from types import FrameType
from typing import Generic, NamedTuple, TypeVar

_T = TypeVar("_T")

_DELEGATES = frozenset(["__enter__", "__exit__", "__aenter__", "__aexit__", "enter_context", "enter_async_context"])
_STACKS = (contextlib.ExitStack, contextlib.AsyncExitStack)
_LOADS = frozenset(code for name, code in dis.opmap.items() if name.startswith("LOAD"))


class _Caller(NamedTuple):
    """A frame that has called the context manager, through the context managers in `wrappers`."""

    wrappers: tuple[object, ...]
    frame: FrameType | None
    """`None` if the last wrapper is an exit stack, which anybody may close."""
    instruction: int

    def is_ended_by(self, other: _Caller) -> bool:
        if self.frame is not other.frame or len(self.wrappers) != len(other.wrappers):
            return False
        if not all(map(operator.is_, self.wrappers, other.wrappers)):
            return False
        if self.frame is None:
            return True
        # The loop of a worker thread makes everybody's calls from one place. The offset of a call varies as the
        # interpreter optimizes it, but two different calls have a load between them.
        start, end = sorted((self.instruction, other.instruction))
        return not _LOADS.isdisjoint(self.frame.f_code.co_code[start:end:2])


def _callers(frame: FrameType | None) -> list[_Caller]:
    """Returns the direct caller and, while that is a context manager that delegates, its callers."""
    callers: list[_Caller] = []
    wrappers: tuple[object, ...] = ()
    while frame is not None:
        callers.append(_Caller(wrappers, frame, frame.f_lasti))
        if (code := frame.f_code).co_name not in _DELEGATES or not code.co_argcount:
            break
        wrappers += (frame.f_locals.get(code.co_varnames[0]),)
        if isinstance(wrappers[-1], _STACKS):
            callers[-1] = _Caller(wrappers, None, 0)
            break
        frame = frame.f_back
    return callers


class Blocks(Generic[_T]):
    """The open blocks of one context manager. Its enter and exit methods must call `enter` and `exit` directly.

    It takes no mutex, because a finalizer or a signal handler may leave a block at any point.
    """

    __slots__ = ("_events",)

    def __init__(self) -> None:
        self._events: dict[object, tuple[list[_Caller], _T] | None] = {}
        """The entries in order. `None` is an exit from one of the blocks before it, but from which is unknown."""

    def enter(self, value: _T) -> None:
        """Records a block."""
        self._events[object()] = (_callers(sys._getframe(1).f_back), value)

    def exit(self) -> list[_T]:
        """Records an exit, and returns the blocks that are now certain to have ended.

        That is the caller's block. An exit that matches no entry ends nothing until each block that it may belong to
        is accounted for.
        """
        events = self._events.copy()
        if not events:
            raise RuntimeError("the block was not entered")
        key = next(iter(events)) if len(events) == 1 else self._match(events, _callers(sys._getframe(1).f_back))
        if (block := self._events.pop(key, None)) is None:
            self._events[object()] = None
            return self._settle()
        return [block[1], *self._settle()]

    def undecided(self) -> list[_T]:
        """Returns the blocks that are open, or may be."""
        return [block[1] for block in self._events.copy().values() if block is not None]

    @staticmethod
    def _match(events: dict[object, tuple[list[_Caller], _T] | None], callers: list[_Caller]) -> object:
        for depth, caller in enumerate(callers):
            for key, block in reversed(events.items()):
                if block is not None and depth < len(block[0]) and block[0][depth].is_ended_by(caller):
                    return key
        return None

    def _settle(self) -> list[_T]:
        """Removes the oldest blocks, as far as they are followed by as many unmatched exits."""
        if None not in (events := self._events.copy()).values():
            return []
        unended = settled = 0
        for count, block in enumerate(events.values(), 1):
            # Another thread may have removed the block of an exit already.
            unended = max(unended + (-1 if block is None else 1), 0)
            settled = settled if unended else count
        removed = [self._events.pop(key, None) for key in list(events)[:settled]]
        return [block[1] for block in removed if block is not None]
