# Increments a counter with one `leasehold run` per turn. CounterWorker.java has the protocol, and CounterFile.java
# the format.
#
# Usage: sh counter_loop.sh LEASEHOLD COUNTER URL LOCK TTL_MS
set -eu

if [ "$1" = increment ]; then
    counter=$2
    set -- $(tail -n 1 "$counter")
    value=$2
    if [ -e stall ]; then
        echo stalled
        while [ -e stall ]; do sleep 0.005; done
    fi
    sleep 0.005
    printf '%-15s %15d %31d\n' cli $((value + 1)) "$LEASE_TOKEN" >> "$counter"
    exit
fi

echo ready
until [ -e stop ]; do
    if [ ! -e pause ]; then
        "$1" run "$4" --store "$3" --ttl "$5ms" --wait 60s -- sh "$0" increment "$2"
    fi
    sleep 0.01
done
