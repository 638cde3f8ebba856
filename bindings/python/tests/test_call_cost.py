"""An idempotent call examines its function only once. Unlike time, its count of bytecodes does not depend on load."""

import gc
import weakref

import pytest
from conftest import output

COUNT = """
    import gc

    client = leasehold.connect("memory:")

    def book(order: int, cents: int = 1) -> dict[str, int]:
        return {"order": order}

    class Shop:
        def book(self, order: int) -> dict[str, int]:
            return {"order": order}

    calls = [
        client.idempotent(lambda order: f"decorator:{order}")(book),
        lambda order: client.idempotent(f"function:{order}").run(book, order),
        lambda order: client.idempotent(f"lambda:{order}").run(lambda: book(order)),
        lambda order: client.idempotent(f"method:{order}").run(Shop().book, order),
    ]

    def trace(frame, event, argument):
        frame.f_trace_opcodes = True
        events.append(event)
        return trace

    gc.disable()
    for call in calls:
        for order in range(3):
            events = []
            sys.settrace(trace)
            call(order)
            sys.settrace(None)
        print(events.count("opcode"))
"""


def test_a_call_runs_few_bytecodes(python):
    decorator, function, new_lambda, method = map(int, output(python(COUNT)))
    assert 0 < decorator <= 1300
    assert function <= 1800
    assert new_lambda <= 1800
    assert method <= 2000


def test_repeated_calls_give_a_key_the_same_arguments_in_the_same_order(client):
    seen = []

    def key(**arguments):
        seen.append(list(arguments.items()))
        return "pay"

    @client.idempotent(key)
    def pay(order, /, cents=5, *, note=None):
        pass

    for _ in range(2):
        pay(1, note=3, cents=2)
        pay(1)
        with pytest.raises(TypeError, match="multiple values"):
            pay(1, 2, cents=2)
    assert seen == [[("order", 1), ("cents", 2), ("note", 3)], [("order", 1), ("cents", 5), ("note", None)]] * 2


def test_an_examined_function_is_not_kept_alive(client):
    def book(order: int) -> int:
        return order

    client.idempotent(lambda order: f"pay:{order}").run(book, 1)
    reference = weakref.ref(book)
    del book
    gc.collect()
    assert reference() is None
