"""What peers in Python tell of a lap: see `protocol.rs`."""

import itertools
import json

TTL_SECONDS = 30
ORDERS = itertools.count()


def new_name():
    return f"order:{next(ORDERS)}"


def tell(each, spent):
    """Of the microseconds that each lock took each task, and the seconds that all took."""
    times = sorted(took for task in each for took in task)
    counts = list(map(len, each))
    told = {
        "pairs": len(times),
        "least": min(counts),
        "most": max(counts),
        "spent_us": round(spent * 1e6),
        "p50_us": times[len(times) // 2],
        "p99_us": times[len(times) * 99 // 100],
    }
    print(json.dumps(told), flush=True)
