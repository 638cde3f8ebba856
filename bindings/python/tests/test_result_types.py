"""A declared type is examined once, and what is kept of it changes no result."""

import dataclasses
import gc
import uuid
import weakref
from decimal import Decimal
from typing import Literal

from conftest import output
from django.utils.functional import SimpleLazyObject

COUNT = """
    import dataclasses, decimal, gc

    client = leasehold.connect("memory:")

    @dataclasses.dataclass
    class Line:
        sku: str
        quantity: int
        price: decimal.Decimal

    @client.idempotent(lambda lines: f"order:{len(lines)}", fingerprint=lambda lines: [["sku", 1]] * len(lines))
    def book(lines) -> list[Line]:
        return lines

    def trace(frame, event, argument):
        events.append(event)

    gc.disable()
    for size in (1, 1001):
        lines = [Line("sku", 1, decimal.Decimal("1.50")) for _ in range(size)]
        for _ in range(2):
            events = []
            sys.settrace(trace)
            result = book(lines)
            sys.settrace(None)
            assert result == lines
            print(len(events))
"""

DEFINED_LATER = """
    import dataclasses, enum

    client = leasehold.connect("memory:")

    @dataclasses.dataclass
    class Order:
        states: list[State]

    @client.idempotent(lambda states: f"order:{len(states)}")
    def book(states) -> Order:
        return Order(states)

    book([])

    class State(enum.Enum):
        PAID = "paid"

    book([State.PAID])
    print(book([None]) == Order([State.PAID]))
"""


@dataclasses.dataclass
class Lookalikes:
    one: Literal[1]
    true: Literal[True]
    amount: Decimal | str
    text: str | Decimal
    amounts: list[Decimal | str]
    texts: list[str | Decimal]


@dataclasses.dataclass
class Tree[T]:
    value: T
    left: Tree[T] | None = None
    right: Tree[T] | None = None


type Amounts = Decimal | dict[int, Amounts] | list[Amounts]


def repeat_of(client, kind, value):
    call = client.idempotent(f"pay:{uuid.uuid4()}", codec=kind)
    call.run(lambda: value)
    return call.run(lambda: None)


def test_each_item_of_a_result_costs_few_function_calls(python):
    small_first, small_repeat, first, repeat = map(int, output(python(COUNT)))
    assert 0 < first - small_first <= 13_000
    assert 0 < repeat - small_repeat <= 5_000


def test_annotations_that_are_equal_keep_their_own_meanings(client):
    value = Lookalikes(1, True, Decimal(1), "1", [Decimal(1)], ["1"])
    assert repr(repeat_of(client, Lookalikes, value)) == repr(value)


def test_a_type_may_be_recursive(client):
    tree = Tree(1, Tree(2, right=Tree(3)), Tree(4))
    assert repeat_of(client, Tree[int], tree) == tree
    amounts = {0: {-1: Decimal(1)}, 10: Decimal(2)}
    assert repeat_of(client, dict[int, Amounts], amounts) == amounts


def test_a_deep_value_of_a_recursive_union_is_stored(client):
    amounts = Decimal(1)
    for _ in range(100):
        amounts = [amounts]
    assert repeat_of(client, list[Amounts], amounts) == amounts


def test_the_type_of_a_field_may_be_defined_after_the_first_call(python):
    assert output(python(DEFINED_LATER)) == ["True"]


def test_proxies_of_one_class_may_stand_for_different_classes(client):
    parts = (Decimal("1.50"), [150])
    proxies = tuple(SimpleLazyObject(lambda part=part: part) for part in parts)
    assert repeat_of(client, tuple[Decimal, list[int]], proxies) == parts


def test_a_class_is_not_kept_alive(client):
    def use_new_class():
        @dataclasses.dataclass
        class Receipt:
            total: Decimal

        def pay() -> Receipt:
            return Receipt(Decimal(1))

        for _ in range(2):
            assert client.idempotent("pay", fingerprint=pay()).run(pay) == pay()
        assert repeat_of(client, Receipt, pay()) == pay()
        return weakref.ref(Receipt)

    reference = use_new_class()
    # The first collection frees the function, and with that what was kept for it.
    gc.collect()
    gc.collect()
    assert reference() is None
