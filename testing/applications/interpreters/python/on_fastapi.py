"""FastAPI routes whose dependency holds the caller's transaction."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import Any

from fastapi import Depends, FastAPI, Request

_app = FastAPI()


def _blocking_transaction(request: Request) -> Iterator[None]:
    """FastAPI runs its start, the route and its end in different threads and contexts."""
    with request.state.begin():
        yield
    request.state.events.append("committed")


async def _async_transaction(request: Request) -> AsyncIterator[None]:
    async with request.state.begin():
        yield
    request.state.events.append("committed")


@_app.post("/blocking/request", dependencies=[Depends(_blocking_transaction, scope="request")])
@_app.post("/blocking/function", dependencies=[Depends(_blocking_transaction, scope="function")])
def _blocking_route(request: Request) -> None:
    request.state.handle()


@_app.post("/async/request", dependencies=[Depends(_async_transaction, scope="request")])
@_app.post("/async/function", dependencies=[Depends(_async_transaction, scope="function")])
async def _async_route(request: Request) -> None:
    await request.state.handle()


async def post(
    path: str,
    begin: Callable[[], AbstractContextManager[object] | AbstractAsyncContextManager[object]],
    handle: Callable[[], object | Awaitable[object]],
    events: list[str],
) -> None:
    """Sends one request, and records when it is answered and when its transaction has committed."""

    async def receive() -> dict[str, Any]:
        return {"type": "http.request"}

    async def send(message: Any) -> None:
        if message["type"] == "http.response.start":
            events.append(f"answered {message['status']}")

    state = {"begin": begin, "handle": handle, "events": events}
    scope = {"type": "http", "method": "POST", "path": path, "query_string": b"", "headers": [], "state": state}
    await _app(scope, receive, send)
