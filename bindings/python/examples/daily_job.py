"""A job that runs once a day, however many processes or hosts start it.

for i in 1 2 3 4 5; do python daily_job.py & done; wait
"""

import argparse

import leasehold
import ledger

parser = argparse.ArgumentParser(description="Pays today's interest.")
parser.add_argument("--tz", default="UTC", help="the time zone of the day")
arguments = parser.parse_args()

with leasehold.connect() as locks:
    # The others stand by, and one takes over if the running process dies.
    today = locks.job("interest", period="daily", tz=arguments.tz, standby="1h")
    match today.run(ledger.deposit, account=17, amount=1):
        case leasehold.Ran(balance):
            print("paid, and the balance is", balance)
        case leasehold.Skipped("done", by=by):
            print("already paid by", by)
        case leasehold.Skipped(reason):
            raise SystemExit(f"not paid: {reason}")
