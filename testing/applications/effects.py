"""Checks what a request does outside its own transaction: the gateway's charges, and a neighbour's work."""

from axes.common import NEIGHBOUR_FAILED, NEIGHBOUR_NOTE, NEIGHBOUR_SUCCEEDED
from differences import Listed
from interpreter import Outcome
from programs import CHARGED
from runs import Round

_REFUSED_NEIGHBOUR = "LH0571"


def charges_of(outcome: Outcome) -> int:
    return outcome.events.count(CHARGED)


def check_charges(listed: Listed, sent: Round) -> None:
    """A request charges at most once, and only in work that has begun for it."""
    gateway = listed.shape.gateway
    receipts = {receipt for _, _, receipt in sent.bookings}
    for attempt, outcome in sent.results:
        charges = charges_of(outcome)
        assert charges <= 1, f"one request has charged {charges} times"
        refusal = listed.refusal_in(outcome.error)
        if refusal and refusal.is_before_work and gateway != "earlier call":
            assert not charges, f"the gateway is charged before the refusal {refusal.code}"
        if gateway == "plain" and attempt.receipt in receipts:
            assert charges, "a booking has no charge"
        if gateway == "plain" and not outcome.error and outcome.receipt not in (None, attempt.receipt):
            assert not charges, "a request has charged, and has got another's result"


def is_neighbour_refused(outcome: Outcome) -> bool:
    return any(event.startswith(NEIGHBOUR_FAILED) and _REFUSED_NEIGHBOUR in event for event in outcome.events)


def check_neighbours(sent: Round) -> None:
    """A stranger in the work's context commits alone or is refused, whatever becomes of that work."""
    notes = {row.values[0] for row in sent.rows if row.table == "notes"}
    for attempt, outcome in sent.results:
        has_row = attempt.receipt + NEIGHBOUR_NOTE in notes
        assert has_row == (NEIGHBOUR_SUCCEEDED in outcome.events), "the neighbour's answer and its row disagree"
