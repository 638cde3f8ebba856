#!/bin/sh
# Three commands contend for one lock. The second skips, and the third waits.

leasehold run demo -- sleep 1 &
sleep 0.3
leasehold run demo -- echo first
leasehold run demo --wait 10s -- echo second
wait
